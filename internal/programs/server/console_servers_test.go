//go:build linux

package server

import (
	"fmt"
	"net/http"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/distributedcache/cache/internal/test/servertest"
	"github.com/distributedcache/cache/internal/test/testkit"
)

// These tests use the console of real server processes.

// startThree starts three servers, and has a port for a fourth.
func startThree(t *testing.T) (*servers, []*servertest.Process) {
	s := newServers(t, 3)
	s.Add()
	var running []*servertest.Process
	for i := range 3 {
		running = append(running, s.Start(i, "--expect=3"))
	}
	for i := range running {
		s.replicated(i, 3)
	}
	return s, running
}

func TestVisitSafeToStopIsCheckedAgain(t *testing.T) {
	testkit.RowOnly(t)
	s, running := startThree(t)
	visit{site: proxyTo(t, s.URL(0)), actions: map[string]func(){"kill": func() { running[1].Stop(syscall.SIGKILL) }}}.run(t, `
		(await until(() => $('form option[value=node3]'))).selected = true;
		await press('Check if safe to stop');
		see(await until(() => shown('main [role=status]').match(/node3 is safe.*/)));
		await act('kill');
		see(await until(() => shown('main [role=status]').match(/node3 is not safe/)));
		see(/is safe/.test(texts('main')));`,
		"node3 is safe to stop: every shard keeps its quorum.", "node3 is not safe", "false")
}

func TestVisitDrainOfANewNode(t *testing.T) {
	testkit.RowOnly(t)
	s, _ := startThree(t)
	visit{site: proxyTo(t, s.URL(0)), actions: map[string]func(){"add": func() { s.Start(3) }}}.run(t, `
		see(await until(() => texts('form option')));
		await act('add');
		(await until(() => $('form option[value=node4]'))).selected = true;
		await until(() => /node4 active/.test(texts('tbody tr')));
		see(await confirm('Drain'));
		see((await until(() => $('main code'))).parentElement.textContent);
		see(texts('[aria-label=Nodes] tbody tr:last-child > :nth-child(-n+2)'));`,
		"node1; node2; node3", "good: Drain node4: done.",
		"node4 is drained. To remove it, stop it and run cachectl remove node4. To use it again, cancel the drain.", "node4; drained")
}

func TestVisitBehindALoadBalancerWithAPrefix(t *testing.T) {
	testkit.RowOnly(t)
	s, _ := startThree(t)
	site := http.StripPrefix("/tools/cache", proxyTo(t, s.URL(0), s.URL(1), s.URL(2)))
	visit{site: site, path: "/tools/cache/ui/"}.run(t, `
		for (const page of all('nav a')) await open(page.hash.slice(2));
		await open('keys?view=new&primary=a');
		$('textarea').value = 'one';
		see(await confirm('Save'));
		see($('dialog pre').textContent.includes(location.origin + '/tools/cache/api/kv'));
		see(await until(() => texts('main pre')));
		await open('backups');
		type('monday');
		see(await confirm('Create backup'));
		await until(() => all('main p').some((p) => /node1.*node2.*node3/.test(p.textContent)));
		see(await confirm('Verify'));`,
		"good: Save a: done.", "true", "one", "good: Create backup monday: done.", "good: Verify monday: done.")
}

func TestVisitTransferNamesTheGroup(t *testing.T) {
	testkit.RowOnly(t)
	s, _ := startThree(t)
	visit{site: proxyTo(t, s.URL(0)), path: "/ui/#/shards"}.run(t, `
		(await until(() => $('form option[value=node2]'))).selected = true;
		await press('Transfer leadership');
		await until(() => $('dialog[open]'));
		see(texts('#confirm-title, #consequences').replace(/group \d+/, 'group N'));`,
		"Transfer the leadership of 6 shards to node2; Shard 0 is in Raft group N, whose shards have one leader. So shards 0-5 all move.")
}

func TestVisitFrozenServer(t *testing.T) {
	testkit.RowOnly(t)
	p := servertest.Standalone(t, serverBinary(t), t.TempDir())
	send := func(signal syscall.Signal) func() {
		return func() {
			if err := p.Signal(signal); err != nil {
				t.Error(err)
			}
		}
	}
	routes := []string{"shards", "overview", "keys?view=watch", "tables", "hot", "backups", "alerts"}
	var want []string
	for _, route := range routes {
		want = append(want, route+": Not current: the dimmed data is N s old. The server is not responding.; claims: none")
	}
	// The script waits on the clock that the console uses, and its timer fires after those that were due earlier.
	visit{site: proxyTo(t, p.API()), actions: map[string]func(){"freeze": send(syscall.SIGSTOP), "thaw": send(syscall.SIGCONT)}}.run(t, fmt.Sprintf(`
		await loaded();
		for (const route of %q.split(' ')) {
			await open(route);
			await act('freeze');
			await sleep(10000);
			see(route + ': ' + texts('#freshness').replace(/\d+ s/, 'N s') + '; claims: ' + (shown('.banner, main > div:not(.stale, .heading)') || 'none'));
			await act('thaw');
			await until(() => !$('.stale') && !texts('#freshness'));
		}`, strings.Join(routes, " ")), want...)
}

func TestVisitWatchResumes(t *testing.T) {
	testkit.RowOnly(t)
	binary, dir, port := serverBinary(t), t.TempDir(), fmt.Sprint("--port=", testkit.Ports(t, 1)[0])
	p := servertest.Standalone(t, binary, dir, port)
	proxy := proxyTo(t, p.API())
	client := &http.Client{Transport: proxy.Transport}
	put := func(secondary string) {
		if status := request(t.Context(), client, "PUT", p.API()+"/api/kv/a/"+secondary, "v"); status != http.StatusOK {
			t.Errorf("put: status %d", status)
		}
	}
	var away atomic.Bool
	site := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if away.Load() {
			panic(http.ErrAbortHandler)
		}
		proxy.ServeHTTP(w, r)
	})
	visit{site: site, actions: map[string]func(){
		"put": func() { put("before") },
		"stop": func() {
			away.Store(true)
			p.Stop(syscall.SIGKILL)
		},
		"start": func() {
			p = servertest.Standalone(t, binary, dir, port)
			put("meanwhile")
			away.Store(false)
		},
	}}.run(t, `
		await loaded();
		const polls = new Set(), original = fetch;
		window.fetch = (address, options) => {
			if (!address.includes('/api/watch')) return original(address, options);
			polls.add(options.signal);
			return original(address, options).finally(() => polls.delete(options.signal));
		};
		for (let i = 0; i < 7; i++) {
			await open('keys?view=watch&primary=other' + i);
			await until(() => polls.size > 0);
		}
		see('open polls: ' + [...polls].filter((signal) => !signal.aborted).length);
		await open('keys?view=watch&primary=a');
		await act('put');
		await until(() => $('tbody'));
		await act('stop');
		see(await until(() => texts('#freshness').match(/^Not current/)));
		await act('start');
		await until(() => all('tbody tr').length > 1 && !$('.stale'));
		see(texts('tbody td:nth-child(2)'));`,
		"open polls: 1", "Not current", "meanwhile; before")
}
