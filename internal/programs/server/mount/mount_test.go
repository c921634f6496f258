package mount

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/distributedcache/cache/internal/test/testkit"
)

func TestMain(m *testing.M) { testkit.VerifyNoLeaks(m) }

// share returns a path whose looks hang for good until the share is mounted anew, and counts these looks.
func share(t *testing.T) (p *Path, remounted *atomic.Bool, hanging *atomic.Int32) {
	p, remounted, hanging = At("/share"), new(atomic.Bool), new(atomic.Int32)
	p.touch = func(string) {
		if !remounted.Load() {
			hanging.Add(1)
			<-t.Context().Done()
		}
	}
	return p, remounted, hanging
}

func TestCheck(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		if err := At(t.TempDir() + "/missing").Check(); err != nil {
			t.Error(err)
		}
		p, remounted, hanging := share(t)
		var waited time.Duration
		for range 24 * 60 {
			began := time.Now()
			if err := p.Check(); !errors.Is(err, ErrHangs) {
				t.Fatal(err)
			}
			waited += time.Since(began)
			time.Sleep(time.Minute)
		}
		if looks := hanging.Load(); looks > 12 || waited != time.Duration(looks)*Patience {
			t.Errorf("after a day %d looks hang, and callers have waited for %v", looks, waited)
		}
		remounted.Store(true)
		if time.Sleep(24 * time.Hour); p.Check() != nil {
			t.Error("the new mount is not found")
		}
	})
}

func TestAwait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var out bytes.Buffer
		log := slog.New(slog.NewTextHandler(&out, nil))
		ctx, cancel := context.WithTimeout(t.Context(), 2*Patience)
		defer cancel()
		if !Await(ctx, log, "", t.TempDir()) || out.Len() > 0 {
			t.Errorf("sound paths: %s", &out)
		}
		p, remounted, _ := share(t)
		if p.await(ctx, log) || !strings.Contains(out.String(), "file=/share") {
			t.Errorf("a share that hangs: %s", &out)
		}
		if remounted.Store(true); !p.await(t.Context(), log) {
			t.Error("the new mount is not found")
		}
	})
}
