package backupjobs

import (
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"slices"
	"testing"
	"time"

	"github.com/distributedcache/cache/cluster"
	"github.com/distributedcache/cache/internal/backups"
	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/node/internal/journal"
	"github.com/distributedcache/cache/internal/test/testkit"
	"github.com/distributedcache/cache/storage"
)

// What a node answers says whether its master key will open a backup; versions that do not know the question answer
// with a report.
func TestBackupKeyOfANode(t *testing.T) {
	report, err := json.Marshal(base.NodeReport{Node: "n2"})
	if err != nil {
		t.Fatal(err)
	}
	for body, want := range map[string]string{
		string(report):                   "it runs an older version",
		`{"backup_key": {}}`:             "it has no master key",
		`{"backup_key": {"wait": true}}`: "its key provider is not responding",
		`not JSON`:                       "it is not responding",
		`{"backup_key": {"recipient": {"public": "AA"}}}`:   "it is not responding", // no base64
		`{"backup_key": {"recipient": {"public": "AAAA"}}}`: "",
	} {
		if _, problem := decodeBackupKey(cluster.Answer{Body: []byte(body)}); problem != want {
			t.Errorf("%s: %q, want %q", body, problem, want)
		}
	}
}

func TestLatestIgnoresTheFuture(t *testing.T) {
	now := time.Now()
	if got := latest(now, 0, now.Add(time.Hour).Unix(), now.Add(-time.Hour).Unix(), 5); !got.Equal(time.Unix(now.Add(-time.Hour).Unix(), 0)) {
		t.Errorf("the latest is %v", got)
	}
}

// fakeCluster implements Cluster and Maker for node a. Every backup fails.
type fakeCluster struct {
	leads    bool
	answers  []cluster.Answer
	last     time.Time // the backup of another node
	attempts int
}

func (*fakeCluster) Members() []string                             { return []string{"a", "b"} }
func (c *fakeCluster) LeadsCatalog() bool                          { return c.leads }
func (c *fakeCluster) KnownRequirements() base.Requirements        { return base.Requirements{} }
func (c *fakeCluster) NobodyEncrypts() bool                        { return false }
func (c *fakeCluster) AskForKeys(context.Context) []cluster.Answer { return c.answers }
func (c *fakeCluster) LastBackups(context.Context, bool) []int64   { return []int64{c.last.Unix()} }
func (*fakeCluster) Verify(context.Context, string) error          { return nil }

func (c *fakeCluster) Make(context.Context, string, bool) (base.BackupStats, error) {
	c.attempts++
	return base.BackupStats{}, base.ErrUnavailable
}

// env returns the environment of node a, which records its alerts in a map.
func (c *fakeCluster) env(alerts map[string]bool) Env {
	return Env{
		Identity: func() storage.Identity { return storage.Identity{NodeID: "a"} },
		Opened:   time.Now(), Clock: time.Now, Logger: slog.New(slog.DiscardHandler), State: new(backups.State), Cluster: c,
		Alert: func(name, _ string, active bool) { alerts[name] = active },
	}
}

func TestOnlyTheLeaderMakesADueBackup(t *testing.T) {
	for _, c := range []struct {
		leads    bool
		age      time.Duration
		attempts int
		overdue  bool
	}{{true, time.Minute, 0, false}, {false, 2 * time.Hour, 0, true}, {true, 2 * time.Hour, 1, true}} {
		alerts, others := map[string]bool{}, &fakeCluster{leads: c.leads, last: time.Now().Add(-c.age)}
		s := NewSchedule(others.env(alerts), Config{Dir: t.TempDir(), Every: time.Hour, Keep: 1}, others, nil)
		err := s.BackUpIfDue(t.Context())
		if others.attempts != c.attempts || (err != nil) != (c.attempts > 0) || alerts[AlertOld] != c.overdue {
			t.Errorf("%+v: %d attempts, alerts %v, error %v", c, others.attempts, alerts, err)
		}
	}
}

func TestSilentNodeKeepsItsLastKey(t *testing.T) {
	others := &fakeCluster{answers: []cluster.Answer{{Node: "b", Body: []byte(`{"backup_key": {"recipient": {"public": "AAAA"}}}`)}}}
	keys := NewKeys(others.env(nil), testkit.Keys(1), journal.New(journal.Config{}))
	first, _, _ := keys.ForNewBackup(t.Context())
	others.answers = []cluster.Answer{{Node: "b", Err: base.ErrUnavailable}}
	second, lacking, awaited := keys.ForNewBackup(t.Context())
	if first.Others["b"] == nil || second.Others["b"] != first.Others["b"] || len(lacking) > 0 || !slices.Equal(awaited, []string{"b"}) {
		t.Errorf("the keys were %v and are %v, lacking %v, awaited %v", first.Others, second.Others, lacking, awaited)
	}
	if err := keys.Rekey(t.Context(), t.TempDir()); !errors.Is(err, base.ErrUnavailable) {
		t.Errorf("a rekey without node b: %v", err)
	}
}
