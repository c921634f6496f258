package node

import (
	"bytes"
	"errors"
	"reflect"
	"testing"

	"github.com/distributedcache/cache/cluster"
	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/test/testkit"
)

func samplePolicy() savedPolicy {
	rules := []base.EvictionRule{{Prefix: "page/", MaxBytes: 64 << 20}}
	return savedPolicy{epoch: 7, roles: []byte("roles"), eviction: cluster.EncodeEviction(rules)}
}

func TestSavedPolicyGolden(t *testing.T) {
	buf := samplePolicy().encode()
	testkit.Golden(t, "saved_policy_v1", buf)
	if got, err := decodeSavedPolicy(buf); err != nil || !reflect.DeepEqual(got, samplePolicy()) {
		t.Errorf("%+v, %v", got, err)
	}
	buf[0]++
	if _, err := decodeSavedPolicy(buf); !errors.Is(err, base.ErrCorrupt) {
		t.Errorf("an unknown version: %v", err)
	}
}

func FuzzSavedPolicy(f *testing.F) {
	f.Add(samplePolicy().encode())
	f.Fuzz(func(t *testing.T, buf []byte) {
		p, err := decodeSavedPolicy(buf)
		if err != nil {
			return
		}
		if again, err := decodeSavedPolicy(p.encode()); err != nil || !bytes.Equal(again.encode(), p.encode()) {
			t.Errorf("%+v became %+v: %v", p, again, err)
		}
	})
}
