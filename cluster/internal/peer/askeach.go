package peer

import (
	"context"
	"errors"
	"sync"
	"time"
)

// AskEach calls ask for all nodes concurrently, and returns the successful answers that arrive within timeout, by node.
func AskEach[T any](ctx context.Context, timeout time.Duration, nodes []string, ask func(ctx context.Context, node string) (T, error)) map[string]T {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	var (
		asked   sync.WaitGroup
		mu      sync.Mutex // protects answers
		answers = make(map[string]T, len(nodes))
	)
	for _, node := range nodes {
		asked.Go(func() {
			if answer, err := ask(ctx, node); err == nil {
				mu.Lock()
				defer mu.Unlock()
				answers[node] = answer
			}
		})
	}
	asked.Wait()
	return answers
}

// AskTwice calls ask, and retries once if there was no answer. A connection may just have broken, or the node may just have
// restarted. The retry waits out the Pool's longest reconnect backoff. ask must be idempotent. If mayLive is false, the node is
// known to be down, and there is no retry.
func AskTwice[T any](ctx context.Context, mayLive bool, ask func() (T, error)) (T, error) {
	answer, err := ask()
	first, unanswered := errors.AsType[*CallError](err)
	if !unanswered || !mayLive {
		return answer, err
	}
	select {
	case <-ctx.Done():
		return answer, err
	case <-time.After(defaultMaxBackoff):
	}
	answer, again := ask()
	if again != nil && first.Sent { // the first request may have been executed
		return answer, err
	}
	return answer, again
}
