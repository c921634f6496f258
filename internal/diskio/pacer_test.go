package diskio

import (
	"bytes"
	"io"
	"testing"
	"testing/synctest"
	"time"
)

// TestPacerRestsForAll has two users of a Pacer work at the same time: both rest for what both did.
func TestPacerRestsForAll(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, began := NewPacer(3), time.Now()
		done := make(chan struct{}, 2)
		for range cap(done) {
			go func() { p.Throttle(10*time.Millisecond, nil); done <- struct{}{} }()
		}
		<-done
		<-done
		if took := time.Since(began); took != 60*time.Millisecond {
			t.Errorf("rested for %v", took)
		}
		p.Set(1)
		began = time.Now()
		p.Throttle(10*time.Millisecond, nil)
		if took := time.Since(began); took != 10*time.Millisecond {
			t.Errorf("in a hurry, rested for %v", took)
		}
		began = time.Now()
		p.Throttle(time.Hour, nil)
		if took := time.Since(began); took != maxPause {
			t.Errorf("rested for %v after an hour", took)
		}
		stop := make(chan struct{})
		close(stop)
		began = time.Now()
		p.Throttle(time.Hour, stop)
		(*Pacer)(nil).Throttle(time.Hour, nil)
		if took := time.Since(began); took != 0 {
			t.Errorf("rested for %v when closed, and without a pacer", took)
		}
	})
}

// slow takes a millisecond for each call.
type slow struct{ bytes.Buffer }

func (s *slow) Read(b []byte) (int, error)  { time.Sleep(time.Millisecond); return s.Buffer.Read(b) }
func (s *slow) Write(b []byte) (int, error) { time.Sleep(time.Millisecond); return s.Buffer.Write(b) }

func TestPacedStreams(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, s, piece := NewPacer(3), new(slow), make([]byte, pieceBytes)
		began := time.Now()
		w := p.Writer(s, nil)
		for range 2 {
			time.Sleep(10 * time.Millisecond) // making the piece
			if _, err := w.Write(piece); err != nil {
				t.Fatal(err)
			}
		}
		if took := time.Since(began); took != 2*(10+30+1)*time.Millisecond {
			t.Errorf("wrote for %v; the pacer counted the time of the reader", took)
		}
		began = time.Now()
		if _, err := io.ReadFull(p.Reader(s, nil), piece); err != nil {
			t.Fatal(err)
		}
		if took := time.Since(began); took != 4*time.Millisecond {
			t.Errorf("read for %v", took)
		}
	})
}
