package api_test

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/test/testkit"
)

func TestPeerStopsOnlyIfItsClusterIsReplaced(t *testing.T) {
	testkit.CITier(t)
	testkit.Bubble(func(t *testing.T) {
		g := openOneMember(t, cache.Options{})
		peer := must(g.join(cache.Options{}))
		_ = g.member.Close() // the cleanup repeats it
		time.Sleep(30 * time.Second)
		problems := strings.Join(must(peer.Admin().Health(testkit.Context(t))).Problems, "; ")
		if peer.Err() != nil || !strings.Contains(problems, "no replicas to serve") || strings.Contains(problems, "stale reads") {
			t.Errorf("during an outage, the peer has the error %v and the problems %q", peer.Err(), problems)
		}
		if err := g.restart(func(o *cache.Options) { o.Dir, o.NodeID = t.TempDir(), "another" }); err != nil {
			t.Fatal(err)
		}
		if err := peer.Err(); !errors.Is(err, cache.ErrRemoved) || !strings.Contains(err.Error(), "restart this node") {
			t.Fatalf("beside the new cluster, the peer has the error %v", err)
		}
		must(must(g.join(cache.Options{})).Put(t.Context(), cache.K("a", ""), nil))
	})(t)
}

func TestPeerWhoseIDIsTakenIsNotToldOfDirectories(t *testing.T) {
	testkit.Bubble(func(t *testing.T) {
		g := openOneMember(t, cache.Options{})
		first := must(g.join(cache.Options{NodeID: "twin"}))
		_, refusal := g.join(cache.Options{NodeID: "twin"})
		g.net.Memory.Isolate("127.0.0.1:1")
		must(g.join(cache.Options{NodeID: "twin"}))
		g.net.Memory.Heal()
		time.Sleep(10 * time.Second)
		for _, err := range []error{refusal, first.Err()} {
			if text := fmt.Sprint(err); !strings.Contains(text, " id") || strings.Contains(text, "directory") {
				t.Errorf("the peer is told %q", text)
			}
		}
	})(t)
}

func TestLastAuditRecordsOfAPeerAreAnchored(t *testing.T) {
	testkit.Bubble(func(t *testing.T) {
		g, opts := openOneMember(t, withAudit(t, true, cache.AuditWrites)), withAudit(t, true, cache.AuditWrites)
		peer := must(g.join(opts))
		must(peer.Put(t.Context(), cache.K("embezzled", ""), nil))
		if err := peer.Close(); err != nil {
			t.Fatal(err)
		}
		dirs := []string{g.options.Security.Audit.Dir, opts.Security.Audit.Dir}
		if report := must(cache.VerifyAudit(t.Context(), dirs...)); len(report.Problems) > 0 {
			t.Fatal(report.Problems)
		}
		file := must(filepath.Glob(filepath.Join(dirs[1], "*.jsonl")))[0]
		before, _, _ := strings.Cut(string(must(os.ReadFile(file))), "embezzled")
		if err := os.Truncate(file, int64(strings.LastIndex(before, "\n")+1)); err != nil {
			t.Fatal(err)
		}
		if report := must(cache.VerifyAudit(t.Context(), dirs...)); len(report.Problems) != 1 {
			t.Errorf("without the last write, the problems are %q", report.Problems)
		}
	})(t)
}
