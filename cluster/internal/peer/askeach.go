package peer

import (
	"context"
	"errors"
	"sync"
	"time"
)

// AskEach asks nodes side by side, and returns the answers that have come before a timeout.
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

// AskTwice repeats a request that got no answer, after the longest pause of a Pool: a connection may have broken just then, or the node
// has just come back. ask has to be idempotent. mayLive says whether the wait is worth its time.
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
