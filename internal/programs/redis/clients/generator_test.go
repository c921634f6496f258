//go:build linux

package clients

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"math/rand/v2"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// valueID matches the ID of a value: a unique number and its size.
var valueID = regexp.MustCompile(`^v\d{9}_(\d+)`)

func newValueID(n int64, size int) string { return fmt.Sprintf("v%09d_%d", n, size) }

// valueOf returns the value with an ID. It starts with the ID, and the rest follows from that.
func valueOf(id string) string {
	size, _ := strconv.Atoi(valueID.FindStringSubmatch(id)[1])
	sum := sha256.Sum256([]byte(id))
	filler := strings.Repeat(hex.EncodeToString(sum[:]), size/(2*len(sum))+1)
	return id + "." + filler[:size]
}

// idOf returns the ID of an intact value, or false.
func idOf(value string) (id string, intact bool) {
	match := valueID.FindStringSubmatch(value[:min(len(value), 32)])
	if match == nil || match[1] != strconv.Itoa(len(value)-len(match[0])-1) {
		return "", false
	}
	return match[0], valueOf(match[0]) == value
}

// In a template, a word that starts with @ is a key, V a new value, F a field, N a score and I the ID of an entry.
// Keys are named after their types.
var (
	plainTemplates = []string{
		"GET @s1", "SET @s1 V", "SETNX @s1 V", "GETSET @s2 V", "GETDEL @s1", "MGET @s1 @s2", "MSET @s1 V @s2 V", "INCR @n",
		"HSET @h F V", "HSET @h F V", "HGET @h F", "HDEL @h F", "HGETALL @h", "DEL @h",
		"LPUSH @high V", "LPUSH @low V", "RPUSH @high V", "RPUSH @low V", "LPUSH @high V", "LPUSH @low V",
		"RPOP @high", "LPOP @low", "LMOVE @low @high RIGHT LEFT", "LRANGE @high 0 -1", "LLEN @low", "LTRIM @low 0 1", "DEL @high",
		"SADD @set V", "SADD @set V", "SPOP @set", "SPOP @set", "SMEMBERS @set", "SCARD @set",
		"ZADD @z N V", "ZADD @z N V", "ZADD @z N V", "ZPOPMIN @z", "ZRANGE @z 0 -1", "ZREMRANGEBYRANK @z 0 1",
		"XADD @events * F V", "XADD @events MAXLEN 3 * F V", "XRANGE @events - +", "XTRIM @events MAXLEN 0", "XLEN @events",
		"XADD @log 1-* F V", "XADD @log 1-* F V", "XDEL @log I", "XREAD STREAMS @log I", "DEL @log",
	}
	blockingTemplates = []string{
		"BRPOP @high @low 0.05", "BRPOP @high @low 0.05", "BLMOVE @high @low RIGHT LEFT 0.05", "BZPOPMIN @z 0.05",
		"XREAD BLOCK 50 STREAMS @log I", "XREAD BLOCK 50 STREAMS @events 0",
	}
	readOnlyCommands = []string{"GET", "MGET", "HGET", "HGETALL", "LRANGE", "LLEN", "SMEMBERS", "SCARD", "ZRANGE", "XRANGE", "XLEN", "XREAD", "WATCH"}

	// Each of these pairs makes a key, a field or a member come and go.
	transientTemplates = [][]string{
		{"SETNX @lock V", "DEL @lock"},
		{"HSET @h f9 V", "HDEL @h f9"},
		{"ZADD @due N V", "ZPOPMIN @due"},
		{"LPUSH @jobs V", "RPOP @jobs"},
	}
	watchTemplates = []string{"WATCH @lock", "WATCH @h", "WATCH @due", "WATCH @jobs", "WATCH @lock @due", "WATCH @s1", "WATCH @high", "WATCH @set @n", "WATCH @events"}
	// Each of these pairs takes the next number of a channel, which gives the order of the commits, and publishes a message.
	publishTemplates = [][]string{{"INCR @room1", "PUBLISH @room1 V"}, {"INCR @room2", "PUBLISH @room2 V"}}

	// valueSizes are inline, make a few elements fill a page, and need their own page.
	valueSizes = []int{8, 8, 60, 1500, 5000}
)

// generator makes the steps of one client.
type generator struct {
	rand *rand.Rand
	// nextValue returns a number that no other value has.
	nextValue func() int64
}

func pick[T any](r *rand.Rand, from []T) T { return from[r.IntN(len(from))] }

func (g generator) command(family int, templates []string) []string {
	words := strings.Fields(pick(g.rand, templates))
	for i, word := range words {
		switch {
		case word[0] == '@':
			words[i] = fmt.Sprint("k", family, ":", word[1:])
		case word == "V":
			words[i] = newValueID(g.nextValue(), pick(g.rand, valueSizes))
		case word == "F":
			words[i] = fmt.Sprint("f", g.rand.IntN(3))
		case word == "I":
			words[i] = fmt.Sprint("1-", g.rand.IntN(3))
		case word == "N":
			words[i] = strconv.Itoa(g.rand.IntN(10))
		}
	}
	return words
}

func (g generator) step(family int) step {
	switch n := g.rand.IntN(10); {
	case n == 0:
		return step{commands: [][]string{g.command(family, blockingTemplates)}}
	case n > 2:
		return step{commands: [][]string{g.command(family, plainTemplates)}}
	}
	return g.transaction(family)
}

func (g generator) transaction(family int) step {
	s := step{atomic: pick(g.rand, []string{"multi", "eval"})}
	for range 2 + g.rand.IntN(3) {
		s.commands = append(s.commands, g.command(family, plainTemplates))
	}
	return s
}

// together returns a transaction with a command for each template.
func (g generator) together(family int, templates []string) step {
	s := step{atomic: pick(g.rand, []string{"multi", "eval"})}
	for _, template := range templates {
		s.commands = append(s.commands, g.command(family, []string{template}))
	}
	return s
}

// pipelines returns what a client sends next. It reads the replies of each pipeline before it sends another.
func (g generator) pipelines(family int) [][]step {
	switch g.rand.IntN(12) {
	case 0, 1:
		return g.watching(family)
	case 2, 3:
		return g.transient(family)
	case 4, 5:
		return [][]step{{g.step(family), g.together(family, pick(g.rand, publishTemplates))}}
	}
	steps := make([]step, max(g.rand.IntN(2*maxPipeline)+1-maxPipeline, 1))
	for i := range steps {
		steps[i] = g.step(family)
	}
	return [][]step{steps}
}

// watching returns a WATCH, another step, and a transaction that may write or only read.
func (g generator) watching(family int) [][]step {
	watch := step{commands: [][]string{g.command(family, watchTemplates)}, watch: g.nextValue()}
	between := step{commands: [][]string{g.command(family, plainTemplates)}}
	guarded := g.transaction(family)
	if g.rand.IntN(3) == 0 {
		guarded = g.together(family, []string{"GET @lock", "ZRANGE @due 0 -1"})
	}
	guarded.atomic, guarded.watch = "multi", watch.watch
	if g.rand.IntN(2) == 0 {
		return [][]step{{watch}, {between, guarded}}
	}
	return [][]step{{watch}, {between}, {guarded, g.step(family)}}
}

// transient returns two writes that cancel out: in one transaction, in one pipeline, or one after the other.
func (g generator) transient(family int) [][]step {
	both := g.together(family, pick(g.rand, transientTemplates))
	add, remove := step{commands: both.commands[:1]}, step{commands: both.commands[1:]}
	return pick(g.rand, [][][]step{{{both}}, {{add, remove}}, {{add}, {remove}}, {{add}, {remove}}})
}

// readAll returns a transaction that reads every key of a family.
func (g generator) readAll(family int) step {
	return g.together(family, []string{
		"MGET @s1 @s2", "GET @n", "HGETALL @h", "LRANGE @high 0 -1", "LRANGE @low 0 -1", "SMEMBERS @set", "ZRANGE @z 0 -1",
		"GET @lock", "ZRANGE @due 0 -1", "LRANGE @jobs 0 -1", "MGET @room1 @room2", "XRANGE @events - +", "XRANGE @log - +",
	})
}

func (s step) writes() bool {
	return slices.ContainsFunc(s.commands, func(command []string) bool { return !slices.Contains(readOnlyCommands, command[0]) })
}

// runScript executes the commands in ARGV, each of which follows its number of words.
const runScript = `local replies, at = {}, 1
while at <= #ARGV do
	local last = at + ARGV[at]
	replies[#replies + 1] = redis.call(unpack(ARGV, at + 1, last))
	at = last + 1
end
return replies`

// requests returns what a client sends for the step. The last reply is that of the step.
func (s step) requests() [][]string {
	var expanded [][]string
	var keys, arguments []string
	for _, command := range s.commands {
		words := slices.Clone(command)
		for i, word := range words {
			if valueID.MatchString(word) {
				words[i] = valueOf(word)
			}
		}
		expanded = append(expanded, words)
		keys = append(keys, words[1])
		arguments = append(append(arguments, strconv.Itoa(len(words))), words...)
	}
	switch s.atomic {
	case "multi":
		return slices.Concat([][]string{{"MULTI"}}, expanded, [][]string{{"EXEC"}})
	case "eval":
		return [][]string{slices.Concat([]string{"EVAL", runScript, strconv.Itoa(len(keys))}, keys, arguments)}
	}
	return expanded
}
