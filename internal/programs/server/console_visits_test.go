package server

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/test/testkit"
)

// tokenFor returns a token whose role has one rule.
func tokenFor(a *api, name string, r cache.Range, allow cache.Access) string {
	err := a.store.Admin().PutRole(a.t.Context(), cache.Role{Name: name, Rules: []cache.Rule{{Range: r, Allow: allow}}})
	secret, _, tokenErr := a.store.Admin().CreateToken(a.t.Context(), "ann", []string{name}, time.Hour)
	if err := errors.Join(err, tokenErr); err != nil {
		a.t.Fatal(err)
	}
	return secret
}

// storeValue writes a key without a token.
func storeValue(a *api, key cache.Key, value string) {
	if _, err := a.store.Put(a.t.Context(), key, []byte(value)); err != nil {
		a.t.Fatal(err)
	}
}

func TestVisitRefusedKeyHasNoEditor(t *testing.T) {
	testkit.RowOnly(t)
	a, _, _ := newGuardedAPI(t)
	storeValue(a, cache.K("a", ""), "mine")
	visit{site: a.forwarder()}.run(t, `
		await signIn('`+tokenFor(a, "teller", cache.Primary("a"), cache.MayRead|cache.MayWrite)+`');
		await open('keys?primary=a');
		see(offers('Save'));
		type('acct:00042', 'x y');
		await submit('Get');
		see(await outcome());
		see(offers('Save') || offers('Delete'));`,
		"true", `bad: Your token may not read acct:00042 / x y. Enter a key that its roles cover, or ask for a role with the permission "read" on it.`, "false")
}

func TestVisitSaveLosesItsResponse(t *testing.T) {
	testkit.RowOnly(t)
	a := newAPI(t, nil)
	storeValue(a, cache.K("a", ""), "old")
	var losses atomic.Int32
	site := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method != http.MethodPut || losses.Add(-1) < 0 {
			a.forwarder().ServeHTTP(w, r)
			return
		}
		a.forwarder().ServeHTTP(httptest.NewRecorder(), r)
		w.Header().Set("Content-Length", "100") // once a response has begun, the browser does not repeat the request by itself
		w.WriteHeader(http.StatusOK)
	})
	actions := map[string]func(){"lose one": func() { losses.Store(1) }, "lose all": func() { losses.Store(100) }}
	visit{site: site, actions: actions, path: "/ui/#/keys?primary=a"}.run(t, `
		await act('lose one');
		(await until(() => $('textarea'))).value = 'new';
		see(await confirm('Save'));
		await until(() => texts('main pre') === 'new');
		await act('lose all');
		see(await confirm('Save'));`,
		"good: Save a: done.", "bad: The connection to the server failed. The request may or may not have been applied. Check before you repeat it.")
}

func TestVisitAnyValueAsAFile(t *testing.T) {
	testkit.RowOnly(t)
	a := newAPI(t, nil)
	for primary, value := range map[string]string{"binary": strings.Repeat("\xff", 20<<10), "crlf": "a\r\nb", "large": strings.Repeat("x", 500<<10)} {
		storeValue(a, cache.K(primary, ""), value)
	}
	visit{site: a.forwarder()}.run(t, `
		await loaded();
		let downloaded;
		URL.createObjectURL = (blob) => { downloaded = blob; return '#'; };
		HTMLAnchorElement.prototype.click = function () { see(this.download + ': ' + downloaded.size); };
		for (const primary of ['crlf', 'large', 'binary']) {
			await open('keys?primary=' + primary);
			see(shown('main .warn:not(:empty), form p'));
			await press('Download');
		}
		const chosen = new DataTransfer();
		chosen.items.add(new File([new Uint8Array([0, 13, 10, 254])], 'new.bin'));
		$('input[type=file]').files = chosen.files;
		$('input[type=file]').dispatchEvent(new Event('change'));
		await until(() => $('dialog[open]'));
		see($('dialog pre').textContent.includes("--data-binary '@new.bin'"));
		await press('Confirm');
		see(await outcome());`,
		"This value cannot be edited here, because it has carriage returns, which a text field would drop. Download it, and replace it with a file.", "crlf.bin: 4",
		"This shows the first 64 KiB of 500 KiB. Download the value to see all of it.; "+
			"This value cannot be edited here, because it is larger than 64 KiB. Download it, and replace it with a file.", "large.bin: 512000",
		"This shows the first 16 KiB of 20 KiB. Download the value to see all of it.; "+
			"This value cannot be edited here, because it is binary. Download it, and replace it with a file.", "binary.bin: 20480",
		"true", "good: Save binary: done.")
	if item, err := a.store.Get(t.Context(), cache.K("binary", "")); err != nil || !bytes.Equal(item.Value, []byte{0, 13, 10, 254}) {
		t.Errorf("the file was stored as %.20q, %v", item.Value, err)
	}
}

func TestVisitNewKey(t *testing.T) {
	testkit.RowOnly(t)
	a := newAPI(t, nil)
	storeValue(a, cache.K("a", "other"), "kept")
	visit{site: a.forwarder(), path: "/ui/#/keys?view=search&primary=a"}.run(t, `
		await loaded();
		await submit('New key');
		$('textarea').value = 'first';
		type('a', 'other');
		see(await confirm('Save'));
		type('a', '');
		see(await confirm('Save'));
		see(await until(() => texts('main pre')));`,
		"bad: a / other already exists, so nothing was written. Reload to see its current value. Your text is kept.", "good: Save a: done.", "first")
}

func TestVisitKeysWithNarrowTokens(t *testing.T) {
	testkit.RowOnly(t)
	a, _, _ := newGuardedAPI(t)
	storeValue(a, cache.K("a", ""), "value")
	visit{site: a.forwarder()}.run(t, `
		await signIn('`+tokenFor(a, "viewer", cache.All(), cache.MayMonitor)+`');
		await open('keys?primary=acct:00042');
		see(texts('main p, main form'));
		await press('Sign out');
		await signIn('`+tokenFor(a, "reader", cache.All(), cache.MayRead)+`');
		await open('keys?primary=a');
		see(texts('main button'));`,
		`Your token may not read keys. Ask for a role with the permission "read".`, "Search; Get; Count; Watch; Text; JSON; Hex; Download")
}

func TestVisitHiddenHotKeys(t *testing.T) {
	testkit.RowOnly(t)
	a, adminToken, _ := newGuardedAPI(t)
	defer keepHot(a, cache.K("secret", "x"))()
	visit{site: a.forwarder(), path: "/ui/#/hot"}.run(t, `
		await signIn('`+tokenFor(a, "viewer", cache.All(), cache.MayMonitor)+`');
		see(texts('main .warn'));
		see(/secret|No hot keys/.test(texts('main')));
		await press('Sign out');
		await signIn('`+adminToken+`');
		see(texts('main .warn') + /secret/.test(texts('main')));`,
		`The names of hot keys and slow operations are hidden, because your token may not read keys. Ask for a role with the permission "read" to see them.`,
		"false", "true")
}

func TestVisitSaveOfAChangedKey(t *testing.T) {
	testkit.RowOnly(t)
	a, key := newAPI(t, nil), cache.K("a", "b")
	storeValue(a, key, "old")
	visit{site: a.forwarder(), path: "/ui/#/keys?primary=a&secondary=b", actions: map[string]func(){"change": func() { storeValue(a, key, "theirs") }}}.run(t, `
		(await until(() => $('textarea'))).value = 'mine';
		await act('change');
		see(await confirm('Save'));
		await press('Reload');
		await until(() => texts('main pre') === 'theirs');
		see($('textarea').value);
		see(await confirm('Save'));`,
		"bad: a / b has changed since you opened it, so nothing was written. Reload to see its current value. Your text is kept.", "mine", "good: Save a / b: done.")
}

func TestVisitBackupResultsStay(t *testing.T) {
	testkit.RowOnly(t)
	a := newAPI(t, nil)
	a.want(400, a.do("POST", "/api/storage/backup", `{"path": " "}`))
	damage := func() {
		if err := os.WriteFile(filepath.Join(a.server.backups.Path(), "monday", "shard-0000.stream"), []byte("damaged"), 0o600); err != nil {
			t.Error(err)
		}
	}
	visit{site: a.forwarder(), path: "/ui/#/backups", actions: map[string]func(){"damage": damage}}.run(t, `
		const verified = () => texts('tbody td:nth-child(5)').replace(/\d{4}-\S+[^.\s]/, 'TIME');
		await loaded();
		type(' ');
		await press('Create backup');
		see(await outcome());
		type('monday');
		await confirm('Create backup');
		await confirm('Verify');
		await until(() => verified() === 'TIME');
		await sleep(5000);
		see(await outcome());
		await act('damage');
		see((await confirm('Verify')).match(/^bad:/));
		await open('alerts');
		await open('backups');
		see(verified());`,
		"bad: Enter a name for the backup.", "good: Verify monday: done.", "bad:", "Found corrupt at TIME. Create a new backup.")
}

func TestVisitSearchKeepsItsPlace(t *testing.T) {
	testkit.RowOnly(t)
	a := newAPI(t, nil)
	for i := range 120 {
		storeValue(a, cache.K(fmt.Sprintf("acct:%03d", i), ""), "v")
		storeValue(a, cache.K("acct:070", fmt.Sprintf("%03d", i)), "v")
	}
	visit{site: a.forwarder(), path: "/ui/#/keys"}.run(t, `
		const first = () => texts('main h2, tbody tr:first-child > :nth-child(-n+2)');
		await loaded();
		type('acct:');
		await submit('Count');
		see(texts('#result .text'));
		for (const step of ['Search', 'Next page', 'Next page', 'Previous page']) {
			await submit(step);
			see(first());
		}
		$('[aria-label="List keys of acct:070"]').click();
		await until(() => offers('Open'));
		await submit('Next page');
		$('[aria-label="Open acct:070 / 080"]').click();
		await until(() => $('textarea'));
		history.back();
		await until(() => offers('Open'));
		see(first() + '; ' + document.activeElement.ariaLabel);`,
		"0 keys in acct:; 240 keys in all primaries that start with acct:",
		"Primaries that start with acct:; acct:000; List keys", "Primaries that start with acct:; acct:050; List keys",
		"Primaries that start with acct:; acct:100; List keys", "Primaries that start with acct:; acct:050; List keys",
		"Keys of acct:070; acct:070; 049; Open acct:070 / 080")
}

// longAlert has an alert whose message takes the width of the page.
type longAlert struct{ admin }

func (longAlert) Reports(context.Context, int) ([]cache.NodeReport, error) {
	return []cache.NodeReport{{Node: "node1", Alerts: []cache.Alert{{Name: "backup_keys", Since: time.Now(), Message: strings.Repeat("a long message ", 80)}}}}, nil
}

func TestVisitStandaloneServer(t *testing.T) {
	testkit.RowOnly(t)
	a := newAPI(t, func(s *server) { s.admin = longAlert{s.admin} })
	visit{site: a.forwarder()}.run(t, `
		await loaded();
		see(offers('Drain'));
		await open('shards');
		see(offers('Transfer leadership'));
		await open('alerts');
		const time = document.createRange();
		time.selectNodeContents($('tbody td:nth-child(3)'));
		see('lines of the time: ' + time.getClientRects().length);`,
		"false", "false", "lines of the time: 1")
}

// fixedTables has an index in each state.
type fixedTables struct{ admin }

func (fixedTables) Tables(context.Context) ([]cache.TableInfo, error) {
	return []cache.TableInfo{
		{Name: "<b>payments", PrimaryPrefix: "pay/", Indexes: []cache.IndexInfo{
			{Name: "reference", Unique: true, State: cache.IndexReady},
			{Name: "date", State: cache.IndexBuilding, BuiltRows: 12000},
			{Name: "old", State: cache.IndexDropping},
			{Name: "payee", State: "declared"},
			{Name: "amount", State: "suspended"},
		}},
		{Name: "outbox", PrimaryPrefix: "out/", SecondaryPrefix: "\x00", Indexes: []cache.IndexInfo{}},
		{PrimaryPrefix: "bad/", Error: "corrupt record", Indexes: []cache.IndexInfo{}},
	}, nil
}

func TestVisitTables(t *testing.T) {
	testkit.RowOnly(t)
	a := newAPI(t, func(s *server) { s.admin = fixedTables{s.admin} })
	visit{site: a.forwarder(), path: "/ui/#/tables"}.run(t, `
		await loaded();
		for (const row of all('tbody tr')) see([...row.children].slice(0, 6).map((c) => c.textContent).join('|'));`,
		"<b>payments|pay/|-|reference|unique|ready", "<b>payments|pay/|-|date|ordered|building, 12,000 rows done", "<b>payments|pay/|-|old|ordered|dropping",
		"<b>payments|pay/|-|payee|ordered|declared", "<b>payments|pay/|-|amount|ordered|suspended",
		"outbox|out/|%bytes:%00|-|-|no indexes", "?|bad/|-|-|-|corrupt record")
}
