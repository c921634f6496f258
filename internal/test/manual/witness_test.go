//go:build unix

package manual

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/examples/client"
)

// witness writes to the servers of a page while its commands run, and knows which of its writes were
// acknowledged and when.
type witness struct {
	dir  string
	stop context.CancelFunc
	done chan struct{}

	mu      sync.Mutex
	acked   map[int]time.Time // by number of the write
	last    time.Time         // of the latest write that was acknowledged
	longest time.Duration     // without one, since the last call of pause
}

// witnessed are the servers of the page.
var witnessed = []string{"127.0.0.1:8181", "127.0.0.1:8182", "127.0.0.1:8183"}

// pauseBetweenWrites leaves the processors to the servers.
const pauseBetweenWrites = 20 * time.Millisecond

func newWitness(dir string) *witness {
	ctx, stop := context.WithCancel(context.Background())
	w := &witness{dir: dir, stop: stop, done: make(chan struct{}), acked: map[int]time.Time{}, last: time.Now()}
	go func() {
		defer close(w.done)
		w.write(ctx)
	}()
	return w
}

func (w *witness) close() {
	w.stop()
	<-w.done
}

// openClient uses the newest token of an administrator that any of the servers below dir has written.
func openClient(dir string, servers ...string) (*client.Client, error) {
	var newest time.Time
	var token []byte
	files, err := filepath.Glob(filepath.Join(dir, "node*", "data", "admin.token"))
	for _, name := range files {
		if info, e := os.Stat(name); e == nil && info.ModTime().After(newest) {
			newest = info.ModTime()
			token, err = os.ReadFile(name)
		}
	}
	if err != nil {
		return nil, err
	}
	return client.Open(servers, client.Options{Token: string(token), Timeout: 5 * time.Second})
}

func witnessKey(n int) cache.Key { return cache.K(fmt.Sprint("witness-", n%40), strconv.Itoa(n)) }

func (w *witness) write(ctx context.Context) {
	for n := 0; ctx.Err() == nil; n++ {
		err := w.put(ctx, n)
		w.mu.Lock()
		if err == nil {
			now := time.Now()
			w.longest, w.last = max(w.longest, now.Sub(w.last)), now
			w.acked[n] = now
		}
		w.mu.Unlock()
		select {
		case <-ctx.Done():
		case <-time.After(pauseBetweenWrites):
		}
	}
}

func (w *witness) put(ctx context.Context, n int) error {
	c, err := openClient(w.dir, witnessed...)
	if err != nil {
		return err
	}
	defer c.Close()
	_, err = c.Put(ctx, witnessKey(n), []byte(strconv.Itoa(n)))
	return err
}

// pause returns the longest time without an acknowledged write since the last call.
func (w *witness) pause() time.Duration {
	w.mu.Lock()
	defer w.mu.Unlock()
	longest := max(w.longest, time.Since(w.last))
	w.longest = 0
	return longest
}

// count returns how many writes were acknowledged.
func (w *witness) count() int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return len(w.acked)
}

// check reads every write that was acknowledged before a moment, and forgets the later ones that are gone: the
// page has named them.
func (w *witness) check(ctx context.Context, mustHave time.Time) error {
	c, err := openClient(w.dir, witnessed...)
	if err != nil {
		return err
	}
	defer c.Close()
	w.mu.Lock()
	numbers := make([]int, 0, len(w.acked))
	for n := range w.acked {
		numbers = append(numbers, n)
	}
	w.mu.Unlock()
	var lost []string
	for len(numbers) > 0 {
		part := numbers[:min(500, len(numbers))]
		numbers = numbers[len(part):]
		keys := make([]cache.Key, len(part))
		for i, n := range part {
			keys[i] = witnessKey(n)
		}
		items, err := c.MultiGet(ctx, keys)
		if err != nil {
			return err
		}
		for i, n := range part {
			if string(items[i].Value) == strconv.Itoa(n) {
				continue
			}
			w.mu.Lock()
			at := w.acked[n]
			delete(w.acked, n)
			w.mu.Unlock()
			if at.Before(mustHave) {
				lost = append(lost, fmt.Sprintf("%d of %s", n, at.Format(time.TimeOnly)))
			}
		}
	}
	if len(lost) > 0 {
		return errors.New("acknowledged writes are lost that the page does not name: " + strings.Join(lost, ", "))
	}
	return nil
}
