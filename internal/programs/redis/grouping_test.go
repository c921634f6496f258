package redis

import (
	"fmt"
	"math/rand/v2"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/anishathalye/porcupine"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/test/cachetest"
	"github.com/distributedcache/cache/internal/test/testkit"
)

// registerModel is one Redis string that holds a number.
func registerModel() porcupine.Model {
	return porcupine.Model{
		Init: func() any { return 0 },
		Step: func(state, input, output any) (bool, any) {
			n, words, quoted := state.(int), strings.Fields(input.(string)), fmt.Sprintf(`"%d"`, state)
			argument, _ := strconv.Atoi(words[len(words)-1])
			switch words[0] {
			case "GET":
				return output == quoted, n
			case "GETSET":
				return output == quoted, argument
			case "SET":
				return output == "+OK", argument
			case "MSET": // over a limit, so it spoils its group and changes nothing
				return strings.HasPrefix(output.(string), "-ERR"), n
			}
			return output == strconv.Itoa(n+1), n + 1
		},
	}
}

func registerCommand(r *rand.Rand) string {
	commands := []string{
		"GET k", "GET k", "INCR k", fmt.Sprint("GETSET k ", r.IntN(1e9)), fmt.Sprint("SET k ", r.IntN(1e9)), `MSET k 1 "" 1`,
		`EVAL "local n = redis.call('get', KEYS[1]) + 1; redis.call('set', KEYS[1], n); return n" 1 k`,
	}
	return commands[r.IntN(len(commands))]
}

func TestGroupedCommandsAreLinearizable(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestGroupedCommandsAreLinearizable) {
		return
	}
	first, second, _ := cachetest.NewNetwork(t).Three()
	servers, seed := []*testServer{serve(t, first, Options{}), serve(t, second, Options{})}, testkit.Rand(t)
	time.Sleep(10 * time.Second)
	servers[0].dial().run("SET k 0 => +OK")
	var clock atomic.Int64
	var clients sync.WaitGroup
	histories := make([][]porcupine.Operation, 6)
	for id := range histories {
		c, r := servers[id%2].dial(), testkit.Fork(seed)
		clients.Go(func() {
			for range 25 {
				batch := []string{registerCommand(r), registerCommand(r)}[:1+r.IntN(2)]
				sent := clock.Add(1)
				c.write(strings.Join(batch, "\r\n") + "\r\n")
				for _, command := range batch {
					reply := c.read()
					if !strings.HasPrefix(reply, "-TRYAGAIN") { // which promises that nothing was applied
						histories[id] = append(histories[id], porcupine.Operation{ClientId: id, Input: command, Output: reply, Call: sent, Return: clock.Add(1)})
					}
				}
			}
		})
	}
	clients.Wait()
	var history []porcupine.Operation
	for _, h := range histories {
		history = append(history, h...)
	}
	if len(history) < 150 || !porcupine.CheckOperations(registerModel(), history) {
		t.Errorf("not linearizable: %v", history)
	}
}

// Commands that wait for one key commit together, so their writes have the same version.
func TestHotKeyCommandsShareATransaction(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestHotKeyCommandsShareATransaction) {
		return
	}
	first, _, _ := cachetest.NewNetwork(t).Three()
	s := serve(t, first, Options{})
	time.Sleep(10 * time.Second)
	var clients sync.WaitGroup
	for i := range 20 {
		c := s.dial()
		clients.Go(func() { c.run(fmt.Sprintf("HSET hot f%d v => 1", i)) })
	}
	clients.Wait()
	s.dial().pipeline("HSET hot a v => 1\nMULTI => +OK\nHSET hot b v => +QUEUED\nEXEC => [1]\nHSET hot c v => 1")
	versions := map[cache.Version]bool{}
	for item, err := range first.RangeScan(t.Context(), cache.Primary("hot")) {
		if err != nil {
			t.Fatal(err)
		}
		versions[item.Version] = true
	}
	if len(versions) != 3 {
		t.Errorf("%d transactions, want 3: the first command, the 19 that waited for it, and the pipeline", len(versions))
	}
}
