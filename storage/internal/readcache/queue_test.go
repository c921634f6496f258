package readcache

import (
	"bytes"
	"testing"

	"github.com/distributedcache/cache/internal/test/testkit"
)

// Positions stay valid while pages change their size, and while their numbers wrap around.
func TestQueueAgainstAModel(t *testing.T) {
	type piece struct {
		at   position
		data []byte
	}
	rng := testkit.Rand(t)
	var q queue
	q.init(1 << 20)
	q.first = pageNumberMask - 100
	var model []piece
	for step := range 3000 {
		q.choosePageSize(1 << (10 + step/50%8))
		switch choice := rng.IntN(10); {
		case choice < 4 || len(model) == 0:
			data := make([]byte, 1+rng.IntN(1<<rng.IntN(14)))
			for i := range data {
				data[i] = byte(step + i%251)
			}
			at := q.extend(len(data))
			c := q.at(at)
			c.write(data)
			model = append(model, piece{at, data})
		case choice < 7:
			q.discard(len(model[0].data))
			model = model[1:]
		case choice < 9:
			model = append(model[1:], piece{q.rotate(len(model[0].data)), model[0].data})
		default:
			q.truncateNewestPage()
			q.trim(rng.IntN(1 << 18))
		}
		next := q.start()
		for _, p := range model[:min(len(model), 5)] {
			c := q.at(p.at)
			if p.at != next || !bytes.Equal(c.clone(len(p.data)), p.data) {
				t.Fatalf("step %d: the %d bytes at %x have changed, or should be at %x", step, len(p.data), p.at, next)
			}
			next = c.position()
		}
	}
	if q.first > pageNumberMask/2 {
		t.Error("the page numbers have not wrapped around")
	}
	q.discard(q.length)
	q.truncateNewestPage()
	q.trim(0)
	if q.pages != 0 || q.pageBytes != 0 {
		t.Errorf("an empty queue counts %d pages and %d bytes", q.pages, q.pageBytes)
	}
}
