package httperr

import (
	"errors"
	"fmt"
	"testing"

	"github.com/distributedcache/cache/internal/base"
)

func TestEverySentinelHasACode(t *testing.T) {
	for c := base.Code(1); c < base.NumCodes; c++ {
		k, ok := Of(fmt.Errorf("wrapped: %w", c.Err()))
		if !ok || !errors.Is(k.Sentinel, c.Err()) || ByCode(k.Code) != k {
			t.Errorf("%v has the row %+v", c.Err(), k)
		}
	}
}

func TestOnlyCorruptionIsErrCorrupt(t *testing.T) {
	for _, k := range append(Kinds(), ByCode("from_a_newer_server")) {
		got := Sentinel(k.Code, base.OutcomeNotApplied)
		if got == nil || errors.Is(got, base.ErrCorrupt) != (k.Code == "corrupt") {
			t.Errorf("%s maps to %v", k.Code, got)
		}
	}
}

func FuzzParse(f *testing.F) {
	for _, body := range []string{`{"error":{"code":"too_old"}}`, `{"error":null}`, `{"error":"denied"}`, `<html>`, ``} {
		f.Add([]byte(body))
	}
	f.Fuzz(func(t *testing.T, body []byte) {
		if r, ok := Parse[[]struct{}](body); ok != (r.Error.Code != "") {
			t.Errorf("%q: ok = %t with code %q", body, ok, r.Error.Code)
		}
	})
}
