package loadgen

import (
	"context"
	"errors"
	"time"

	"github.com/distributedcache/cache"
)

const (
	queuePrefix = "queue/"
	// queues is the number of job queues. Each is one primary.
	queues = 8
	// queueWindow is how many of the oldest jobs a worker chooses from, so that workers rarely pick the same one.
	queueWindow = 8
)

func queueName(i int) string { return numbered(queuePrefix, i%queues, 1) }

// jobOf returns the key of a job. Jobs sort by order; writer makes the key unique.
func jobOf(queue int, order int64, writer int) cache.Key {
	return cache.K(queueName(queue), numbered(numbered("", int(order/1e9), 10), int(order%1e9), 9)+numbered("/", writer, 7))
}

// enqueueAndTake appends a job to the client's queue, then claims one of the oldest jobs with a conditional delete. Every client
// adds a job before it takes one, so the queue is never empty for it.
func (c *client) enqueueAndTake(ctx context.Context) error {
	if _, err := c.store.Put(ctx, jobOf(c.number, time.Now().UnixNano(), c.number), c.value); err != nil {
		return err
	}
	for {
		var oldest []cache.Item
		for job, err := range c.store.RangeScan(ctx, cache.Primary(queueName(c.number)), cache.Limit(queueWindow)) {
			if err != nil {
				return err
			}
			oldest = append(oldest, job)
		}
		if len(oldest) == 0 {
			return checkFound(0, 1)
		}
		job := oldest[c.random.IntN(len(oldest))]
		_, err := c.store.Delete(ctx, job.Key, cache.IfVersion(job.Version))
		if !errors.Is(err, cache.ErrVersionMismatch) && !errors.Is(err, cache.ErrNotFound) {
			return err
		}
	}
}
