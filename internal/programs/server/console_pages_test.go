package server

import (
	"context"
	"errors"
	"fmt"
	"html"
	"io"
	"net/http"
	"net/http/httputil"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/programs/common/history"
	"github.com/distributedcache/cache/internal/test/testkit"
)

// scriptPrelude has the helpers of the scripts that drive runs.
const scriptPrelude = `
const $ = (selector) => document.querySelector(selector);
const all = (selector) => [...document.querySelectorAll(selector)];
const texts = (selector) => all(selector).map((e) => e.innerText.replace(/\s+/g, ' ').trim()).join('; ');
const until = async (find) => { while (!find()) await new Promise((r) => setTimeout(r, 10)); return find(); };
const press = async (text) => (await until(() => all('button').find((b) => b.textContent === text))).click();
const see = (text) => { document.documentElement.dataset.seen = (document.documentElement.dataset.seen ?? '') + text + '\n'; };
addEventListener('error', (e) => see('error: ' + e.message));
addEventListener('securitypolicyviolation', (e) => see('policy violation: ' + e.violatedDirective));
`

// drive opens a page of the console, runs a script in it, and checks the lines that the script passed to see.
func drive(t *testing.T, a *api, route, script string, want ...string) {
	t.Helper()
	driveThrough(t, a.forwarder(), route, script, want...)
}

// driveThrough is drive for the servers behind a proxy.
func driveThrough(t *testing.T, forwarder *httputil.ReverseProxy, route, script string, want ...string) {
	t.Helper()
	forwarder.ModifyResponse = func(resp *http.Response) error {
		if resp.Request.URL.Path != "/ui/" {
			return nil
		}
		resp.Header.Del("Content-Length")
		defer resp.Body.Close()
		index, err := io.ReadAll(resp.Body)
		resp.Body = io.NopCloser(strings.NewReader(string(index) + `<script type="module" src="/script.js"></script>`))
		return err
	}
	mux := http.NewServeMux()
	mux.Handle("/", forwarder)
	mux.HandleFunc("/script.js", func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "text/javascript")
		fmt.Fprint(w, scriptPrelude, script)
	})
	dom := page(t, listening(t, mux)+"/ui/#/"+route)
	seen := regexp.MustCompile(`data-seen="([^"]*)\n"`).FindStringSubmatch(dom)
	if want := strings.Join(want, "\n"); seen == nil || html.UnescapeString(seen[1]) != want {
		t.Errorf("the script did not see\n%s\nin\n%s", want, dom)
	}
}

func TestConsoleSignInAndOut(t *testing.T) {
	testkit.CITier(t)
	a, token, _ := newGuardedAPI(t)
	drive(t, a, "overview", `
		const signIn = async (token) => { (await until(() => $('#token'))).value = token; await press('Sign in'); };
		await until(() => $('#token'));
		see([texts('main h1'), $('#status').textContent + texts('[role=alert]') || 'no error', $('#sign-out').hidden && 'no sign-out'].join('; '));
		for (const wrong of ['令牌', 'wrong']) {
			await signIn(wrong);
			see(await until(() => $('[role=alert]')?.textContent));
		}
		await signIn('`+token+`');
		await until(() => $('main table') && $('.banner'));
		see(texts('.banner'));
		await press('Sign out');
		see(texts('main h1, main table') + ', stored tokens: ' + sessionStorage.length);`,
		"Sign in; no error; no sign-out", "This is not a token: a token has only ASCII characters and no spaces.",
		"The server rejected the token: the token is not valid",
		"Healthy: all reads and writes are available.", "Sign in, stored tokens: 0")
}

func TestConsoleEditKeepsTheTTL(t *testing.T) {
	testkit.CITier(t)
	a := newAPI(t, nil)
	key := cache.K("user:1001", "50% of a:b")
	if _, err := a.store.Put(t.Context(), key, []byte("old"), cache.TTL(time.Hour)); err != nil {
		t.Fatal(err)
	}
	before, errBefore := a.store.Get(t.Context(), key)
	drive(t, a, "keys", `
		await press('Search');
		await until(() => $('tbody'));
		see(texts('tbody tr > :nth-child(-n+2)'));
		await press('Open');
		(await until(() => $('textarea'))).value = 'new';
		await press('Save');
		await press('Confirm');
		await until(() => $('main pre')?.textContent === 'new');
		see(texts('#status'));`,
		"user:1001; 50% of a:b", "Save user:1001 / 50% of a:b: done.")
	after, err := a.store.Get(t.Context(), key)
	if errBefore != nil || err != nil || string(after.Value) != "new" || !after.ExpiresAt.Equal(before.ExpiresAt) {
		t.Errorf("before %+v (%v), after %+v (%v)", before, errBefore, after, err)
	}
}

// zonedCluster has three nodes in two zones. n3 has just died, and is not yet marked as failed.
type zonedCluster struct{ admin }

func (zonedCluster) Nodes(context.Context) ([]cache.NodeInfo, error) {
	return []cache.NodeInfo{{ID: "n1", Zone: "a", State: "active"}, {ID: "<i>n2", Zone: "<b>", State: "active"}, {ID: "n3", Zone: "a", State: "active"}}, nil
}

func (zonedCluster) Shards(context.Context) ([]cache.ShardInfo, error) {
	return []cache.ShardInfo{
		{Shard: 0, Leader: "n1", Replicas: []string{"n1", "<i>n2"}, State: "serving"},
		{Shard: 1, Leader: "<i>n2", Replicas: []string{"n1", "<i>n2", "n3"}, State: "serving"},
		{Shard: 2, Leader: "n3", Replicas: []string{"n1", "<i>n2", "n3"}, State: "serving"},
	}, nil
}

func (zonedCluster) Reports(context.Context, int) ([]cache.NodeReport, error) {
	return []cache.NodeReport{{Node: "n1"}, {Node: "<i>n2"}, {Node: "n3", Error: "connection refused"}}, nil
}

func TestConsoleShowsADeadNode(t *testing.T) {
	testkit.CITier(t)
	a := newAPI(t, func(s *server) {
		s.admin = zonedCluster{s.admin}
		for minute := range 3 { // the last sample is ahead of the clock, so that requests add none
			loaded := cache.Stats{Uptime: time.Duration(minute) * time.Minute, Ops: []cache.OpStats{{Op: "multiput", Count: int64(minute), Keys: 120_000 * int64(minute)}}}
			reports := []cache.NodeReport{{Node: "n1", Stats: loaded}, {Node: "<i>n2"}, {Node: "n3"}}
			if minute == 2 {
				reports[2].Error = "connection refused"
			}
			s.history.Cluster.Add(time.Now().Add(time.Duration(minute-1)*10*time.Minute), reports)
		}
	})
	drive(t, a, "overview", `
		await until(() => $('.cards') && all('figure canvas').length === 6);
		see(texts('.cards tbody tr > :nth-child(-n+2)'));
		const written = all('figure').find((f) => f.firstChild.textContent === 'Keys written per second');
		await until(() => /2,000/.test(written.textContent));
		see([...written.querySelectorAll('.u-series')].slice(1).map((s) => s.firstChild.textContent + '=' + s.lastChild.textContent).join(' '));
		location.hash = '#/shards';
		await until(() => $('.map'));
		see(texts('.banner'));
		see(texts('.map thead th'));
		for (const row of all('.map tbody tr')) see([...row.children].map((c) => c.textContent).join(' '));`,
		"n1; active; <i>n2; active; n3; down", "<i>n2=0 n1=2,000 n3=no data",
		"1 of 3 shards are unavailable.", "Zone <b>; Zone a; Shards; <i>n2 active; n1 active; n3 down; State",
		"2 replica replica down no leader", "1 leader replica down 1 replica missing", "0 replica leader - healthy")
}

// fixedArchive reports the same archive status on every call.
type fixedArchive struct {
	admin
	status cache.ArchiveStatus
}

func (f fixedArchive) ArchiveStatus(context.Context) (cache.ArchiveStatus, error) {
	return f.status, nil
}

func TestConsoleShowsTheArchive(t *testing.T) {
	testkit.CITier(t)
	at := func(hour int) time.Time { return time.Date(2031, 1, 2, hour, 0, 0, 0, time.Local) }
	shown := func(hour int) string { return at(hour).Format(time.RFC3339) }
	for want, status := range map[string]cache.ArchiveStatus{
		"Continuous backup is off. Start the servers with --archive to restore to any moment.": {},
		"Continuous backup on n1: nothing is archived yet. Nothing can be restored until the first base backup is complete.": {
			Enabled: true, Node: "n1",
		},
		"Continuous backup on n1: archived up to " + shown(9) + ", lag 45 s. Last base backup: " + shown(8) + ".; " +
			"Archiving is failing: <b>timeout; Pruning is failing: denied; " +
			"The gap from " + shown(5) + " to " + shown(7) + " cannot be restored.": {
			Enabled: true, Node: "n1", Time: at(9), Lag: 45 * time.Second, LastBase: at(8), LastError: "<b>timeout", PruneError: "denied",
			LastGap: &cache.ArchiveInterval{FromTime: at(5), ToTime: at(7)},
		},
	} {
		a := newAPI(t, func(s *server) { s.admin = fixedArchive{s.admin, status} })
		drive(t, a, "backups", `see(await until(() => texts('h1 + div p').match(/^Continuous.*/)));`, want)
	}
}

func TestClusterHistory(t *testing.T) {
	a := newAPI(t, func(s *server) {
		reports, err := s.admin.Reports(t.Context(), 0)
		if err != nil {
			t.Fatal(err)
		}
		s.history.Cluster.Add(time.Now().Add(-time.Minute), reports)
	})
	a.put(cache.K("a", "b"), "value")
	got := decode[map[string][]history.ClusterSample](t, a.want(200, a.do("GET", "/api/cluster/history?since=15m", "")))["samples"]
	if len(got) != 1 || len(got[0].Nodes) != 1 || got[0].Nodes[0].KeysWritten <= 0 || got[0].Nodes[0].KeysRead != 0 {
		t.Errorf("samples %+v", got)
	}
	a.want(400, a.do("GET", "/api/cluster/history?since=yesterday", ""))
}

// asClusterNode gives the node in the list of nodes an address.
type asClusterNode struct{ http.RoundTripper }

func (a asClusterNode) RoundTrip(r *http.Request) (*http.Response, error) {
	resp, err := a.RoundTripper.RoundTrip(r)
	if err != nil || r.URL.Path != "/api/cluster/nodes" {
		return resp, err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	resp.Header.Del("Content-Length")
	resp.Body = io.NopCloser(strings.NewReader(strings.Replace(string(body), `"id":`, `"addr":"n1:7000","id":`, 1)))
	return resp, err
}

func TestConsoleOffersWhatARoleMayDo(t *testing.T) {
	testkit.CITier(t)
	a, adminToken, _ := newGuardedAPI(t)
	a.server.alertCluster, a.server.nodeID = "production", "n1"
	tokens := []string{adminToken}
	for _, role := range []cache.Role{
		{Name: "viewer", Rules: []cache.Rule{{Range: cache.All(), Allow: cache.MayMonitor}}},
		{Name: "teller", Rules: []cache.Rule{{Range: cache.PrimaryPrefix("account-"), Allow: cache.MayRead}}},
	} {
		err := a.store.Admin().PutRole(t.Context(), role)
		secret, _, tokenErr := a.store.Admin().CreateToken(t.Context(), "ann", []string{role.Name}, time.Hour)
		_, putErr := a.store.Put(t.Context(), cache.K("account-1", role.Name), nil)
		if err := errors.Join(err, tokenErr, putErr); err != nil {
			t.Fatal(err)
		}
		tokens = append(tokens, secret)
	}
	// A standalone server offers no drain to anyone.
	cluster := a.forwarder()
	cluster.Transport = asClusterNode{cluster.Transport}
	driveThrough(t, cluster, "overview", `
		for (const token of '`+strings.Join(tokens, " ")+`'.split(' ')) {
			if (!$('#sign-out').hidden) await press('Sign out');
			(await until(() => $('#token'))).value = token;
			await press('Sign in');
			await until(() => $('#user').textContent && !/Loading/.test(texts('main')));
			const drain = all('button').some((b) => b.textContent === 'Drain');
			see([texts('#site'), texts('#user').replace(/@\S*/, ''), texts('h1'), all('nav li:not([hidden])').length + ' pages', 'drain ' + drain, texts('#status') || 'no error'].join(', '));
		}
		await press('Search');
		see(await until(() => texts('#status')));
		$('main input').value = 'account-1';
		$('main form').requestSubmit();
		see(await until(() => texts('tbody td:nth-child(2)')) + texts('#status'));`,
		"production / n1, admin (admin), Overview, 7 pages, drain true, no error",
		"production / n1, ann (viewer), Overview, 7 pages, drain false, no error",
		"production / n1, ann (teller), Keys, 1 pages, drain false, no error",
		`Your token may not read all keys. Enter a key that its roles cover, or ask for a role with the permission "read" on it.`, "teller; viewer")
}
