// Command client exercises go-redis, redsync and redis_rate. clients_test.go describes its protocol.
package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"log"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/go-redis/redis_rate/v10"
	"github.com/go-redsync/redsync/v4"
	"github.com/go-redsync/redsync/v4/redis/goredis/v9"
	"github.com/redis/go-redis/v9"
)

func must[T any](v T, err error) T {
	if err != nil {
		log.Panic(err)
	}
	return v
}

func expect[T comparable](what string, got, want T) {
	if got != want {
		log.Panicf("%s: got %v, want %v", what, got, want)
	}
}

func connect() *redis.Client {
	opts := &redis.FailoverOptions{
		MasterName: "mymaster", SentinelAddrs: strings.Split(os.Getenv("SENTINELS"), ","), Password: os.Getenv("TOKEN"), ReadTimeout: 30 * time.Second,
	}
	if file := os.Getenv("CA_FILE"); file != "" {
		opts.TLSConfig = &tls.Config{RootCAs: x509.NewCertPool()}
		opts.TLSConfig.RootCAs.AppendCertsFromPEM(must(os.ReadFile(file)))
	}
	return redis.NewFailoverClient(opts)
}

func checkFeatures(ctx context.Context, client *redis.Client) {
	var workers sync.WaitGroup
	for range 4 {
		workers.Go(func() {
			for done := 0; done < 5; {
				err := client.Watch(ctx, func(tx *redis.Tx) error {
					n, _ := tx.Get(ctx, "go:counter").Int()
					_, err := tx.TxPipelined(ctx, func(p redis.Pipeliner) error { return p.Set(ctx, "go:counter", n+1, 0).Err() })
					return err
				}, "go:counter")
				if !errors.Is(err, redis.TxFailedErr) {
					done += must(1, err)
				}
			}
		})
	}
	workers.Wait()
	expect("optimistic counter", must(client.Get(ctx, "go:counter").Int()), 20)

	must(client.HSet(ctx, "go:hash", "a", "\x00\xff").Result())
	expect("hash", must(client.HGetAll(ctx, "go:hash").Result())["a"], "\x00\xff")

	messages := client.Subscribe(ctx, "go:news")
	defer messages.Close()
	must(messages.Receive(ctx))
	must(client.Publish(ctx, "go:news", "hello").Result())
	expect("message", must(messages.ReceiveMessage(ctx)).Payload, "hello")

	for _, want := range []int{1, 1, 0} {
		expect("rate limiter", must(redis_rate.NewLimiter(client).Allow(ctx, "go:user", redis_rate.PerHour(2))).Allowed, want)
	}
}

func main() {
	ctx, client := context.Background(), connect()
	checkFeatures(ctx, client)

	var stop atomic.Bool
	go func() {
		_, _ = io.Copy(io.Discard, os.Stdin)
		stop.Store(true)
	}()
	locks := redsync.New(goredis.NewPool(client))
	mutex := func(name string) *redsync.Mutex {
		return locks.NewMutex(name, redsync.WithExpiry(time.Hour), redsync.WithTries(1))
	}
	var held []*redsync.Mutex
	for i := 0; !stop.Load(); i++ {
		if m := mutex(fmt.Sprint("go:lock:", i)); m.Lock() == nil {
			held = append(held, m)
			fmt.Println("ack")
		}
		time.Sleep(10 * time.Millisecond)
	}
	for _, m := range held {
		expect("a second holder of "+m.Name(), mutex(m.Name()).Lock() == nil, false)
		expect("unlocking "+m.Name(), must(m.Unlock()), true)
	}
	fmt.Println("verified", len(held))
}
