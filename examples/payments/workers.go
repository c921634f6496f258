package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/distributedcache/cache"
)

const (
	// lease is how long a worker has for a task. After a failure or a crash, any pod takes the task again when it ends.
	lease = 10 * time.Second
	// tasksAtOnce is how many tasks of a queue a pod claims and runs together.
	tasksAtOnce = 50
	// idlePause is how long a worker waits when no task is due.
	idlePause = time.Second
)

// A task is something to do for a payment, from a time on: to announce it, or to release its hold.
type task struct {
	Payment cache.RequestID `json:"payment"`
	Due     time.Time       `json:"due"`
}

// A handler does a task, and removes it from its queue. It may get the same task again.
type handler func(context.Context, cache.Entry[task]) error

// startWorkers releases expired holds, and sends the outbox to a URL unless that is empty. stop waits for the workers.
func (s *store) startWorkers(webhook string, log *slog.Logger) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var workers sync.WaitGroup
	workers.Go(func() { work(ctx, s.holds, s.release, log.With("queue", "holds")) })
	client := &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: tasksAtOnce}}
	if s.announces = webhook != ""; s.announces {
		send := func(ctx context.Context, message cache.Entry[task]) error {
			return s.send(ctx, client, webhook, message)
		}
		workers.Go(func() { work(ctx, s.outbox, send, log.With("queue", "outbox")) })
	}
	return sync.OnceFunc(func() {
		cancel()
		workers.Wait()
		client.CloseIdleConnections()
	})
}

// work runs the tasks of a queue as they become due, until ctx ends. Every pod does that.
func work(ctx context.Context, queue *cache.IndexedTable[task], handle handler, log *slog.Logger) {
	for ctx.Err() == nil {
		claimed, err := runDueTasks(ctx, queue, handle)
		if err != nil && ctx.Err() == nil {
			log.Warn("a task failed, and will be retried", "error", err)
		}
		if claimed == 0 || err != nil {
			select {
			case <-ctx.Done():
			case <-time.After(idlePause):
			}
		}
	}
}

// runDueTasks claims some tasks and runs them. It returns one of their errors.
func runDueTasks(ctx context.Context, queue *cache.IndexedTable[task], handle handler) (claimed int, _ error) {
	ctx, cancel := context.WithTimeout(ctx, lease)
	defer cancel()
	now := time.Now()
	due := cache.Primary(everyTask).Between("", cache.Tuple(now))
	tasks, err := queue.Claim(ctx, tasksByDue(), due, tasksAtOnce, func(e *cache.Entry[task]) error {
		e.Value.Due = now.Add(lease)
		return nil
	})
	if err != nil {
		return 0, err
	}
	var running errgroup.Group
	for _, t := range tasks {
		running.Go(func() error { return handle(ctx, t) })
	}
	return len(tasks), running.Wait()
}

// send posts a booked payment, and then deletes its message. A receiver recognizes a repetition by the ID.
func (s *store) send(ctx context.Context, client *http.Client, url string, message cache.Entry[task]) error {
	id := message.Value.Payment
	p, err := s.payment(ctx, id)
	if err != nil {
		return err
	}
	body, err := json.Marshal(found[payment]{ID: id.String(), Record: p})
	if err != nil {
		return err
	}
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, url, bytes.NewReader(body))
	if err != nil {
		return err
	}
	request.Header.Set("Content-Type", "application/json")
	response, err := client.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	if response.StatusCode >= http.StatusMultipleChoices {
		return fmt.Errorf("the webhook has answered payment %s with %s", id, response.Status)
	}
	_, err = s.outbox.Delete(ctx, message.Key, cache.IfVersion(message.Version))
	if errors.Is(err, cache.ErrVersionMismatch) { // the lease has ended, and another pod has the message
		return nil
	}
	return err
}
