package transfer

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"time"

	"github.com/gomodule/redigo/redis"

	"github.com/distributedcache/cache/examples/client"
	"github.com/distributedcache/cache/internal/programs/redis/collection"
)

// collectionKind returns the kind for a reply of TYPE, or 0.
func collectionKind(name string) collection.Kind {
	for _, kind := range []collection.Kind{collection.List, collection.Set, collection.SortedSet, collection.Stream} {
		if kind.String() == name {
			return kind
		}
	}
	return 0
}

// copyCollection builds a collection in memory, and yields it as one row.
func (r *redisReader) copyCollection(key string, kind collection.Kind) error {
	supported, err := r.Collections(kind)
	if err != nil {
		return err
	}
	if !supported {
		r.Skip(key, kind.String())
		return nil
	}
	c := collection.New(kind, 0, collection.Options{})
	switch kind {
	case collection.List:
		err = r.readList(key, c)
	case collection.Stream:
		err = r.readStream(key, c)
	default:
		err = r.readMembers(key, c)
	}
	if errors.Is(err, errStreamSkipped) {
		r.Warn(keyError(key, err).Error())
		r.Skip(key, kind.String())
		return nil
	}
	if err != nil || !c.Exists() {
		return err
	}
	asked := time.Now()
	ttl, err := redis.Int64(r.conn.Do("PTTL", key))
	if err != nil || ttl == ttlGone {
		return err
	}
	row := Row{Key: client.K(key, ""), ExpiresAt: expiry(asked, ttl)}
	if err := row.setCollection(c); err != nil {
		return err
	}
	if !r.yield(row, nil) {
		return errStopped
	}
	return nil
}

// readList uses one command, because ranges of a queue that is in use would skip or repeat elements.
func (r *redisReader) readList(key string, c *collection.Collection) error {
	values, err := redis.ByteSlices(r.conn.Do("LRANGE", key, 0, -1))
	for _, value := range values {
		if len(value) > maxValueBytes {
			return valueTooLarge(len(value))
		}
		c.Insert(c.Len(), value)
	}
	return err
}

func (r *redisReader) readMembers(key string, c *collection.Collection) error {
	command, width := "SSCAN", 1
	if c.Kind() == collection.SortedSet {
		command, width = "ZSCAN", 2
	}
	for cursor := "0"; ; {
		page, err := readPage(&cursor)(r.conn.Do(command, key, cursor, "COUNT", scanCount))
		for words := range slices.Chunk(page, width) {
			e, err := parseElement(words)
			if err != nil {
				return err
			}
			c.Add(e)
		}
		if err != nil || cursor == "0" {
			return err
		}
	}
}

// parseElement converts a member, which a score may follow.
func parseElement(words []string) (e collection.Element, err error) {
	e.Value = []byte(words[0])
	if len(e.Value) > maxValueBytes {
		return e, valueTooLarge(len(e.Value))
	}
	if len(words) > 1 {
		e.Score, err = strconv.ParseFloat(words[1], 64)
	}
	if err != nil || math.IsNaN(e.Score) {
		return e, fmt.Errorf("the score %.40q is not a number", words[1])
	}
	return e, nil
}
