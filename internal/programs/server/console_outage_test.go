package server

import (
	"context"
	"fmt"
	"testing"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/test/testkit"
)

func TestConsoleExplainsAQuorumLoss(t *testing.T) {
	testkit.CITier(t)
	a, admin, _ := newGuardedAPI(t)
	a.server.token = keeperOf(t, a.store, admin)
	a.server.observe = a.store.AsObserver
	a.server.as = func(context.Context, string, string) (*cache.Session, error) {
		return nil, fmt.Errorf("%w: quorum lost", cache.ErrUnavailable)
	}
	drive(t, a, "overview", `
		const signIn = async (token) => { (await until(() => $('#token'))).value = token; await press('Sign in'); };
		await signIn('dc1_monitor');
		await until(() => $('.banner.bad') && !texts('main').includes('Loading'));
		see(texts('.banner').match(/quorum lost|admin\.token/g));
		await press('Sign out');
		await signIn('`+admin+`');
		see((await until(() => $('main table'))).ariaLabel);`,
		"quorum lost,admin.token", "Nodes")
}

// spreadHotKey has a key that is the hottest only in the sum of two nodes.
type spreadHotKey struct{ admin }

func (spreadHotKey) Reports(context.Context, int) ([]cache.NodeReport, error) {
	return []cache.NodeReport{
		{Node: "n1", HotKeys: []cache.HotKey{{Key: cache.K("local", "x"), Count: 50}, {Key: cache.K("spread", "x"), Count: 30}}},
		{Node: "n2", HotKeys: []cache.HotKey{{Key: cache.K("spread", "x"), Count: 40}}},
	}, nil
}

func TestConsoleListsAHotKeyOnce(t *testing.T) {
	testkit.CITier(t)
	a := newAPI(t, func(s *server) { s.admin = spreadHotKey{s.admin} })
	drive(t, a, "hot", `
		await until(() => $('tbody'));
		for (const row of all('tbody tr')) see([...row.children].map((c) => c.textContent).join('|'));`,
		"spread|x|n1, n2|70", "local|x|n1|50")
}
