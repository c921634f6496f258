package server

import (
	"encoding/json"
	"net/url"
	"strings"
	"testing"
	"unicode"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/base/keytext"
	"github.com/distributedcache/cache/internal/test/testkit"
)

// The console prints and reads keys as cachectl does, so a key can be pasted from either into both.
func TestConsoleKeysCanBePasted(t *testing.T) {
	testkit.CITier(t)
	rng := testkit.Rand(t)
	type sample struct {
		Key   string `json:"key,omitempty"` // as the API sends it
		Text  string `json:"text"`
		Bytes string `json:"bytes"` // percent-encoded; empty if Text is malformed
	}
	var samples []sample
	for range 2000 {
		part := testkit.PrintedPart(rng)
		if strings.ContainsFunc(part, isUnassigned) {
			continue
		}
		samples = append(samples, sample{cache.K("a", part).String(), keytext.Format(part), url.PathEscape(part)})
	}
	for _, typed := range []string{
		"%tuple:17", "%tuple:Ann Lee,=bob", "%tuple:@2031-01-02T20:00:00.50+08:00", "%bytes:a+b%2fc",
		"%tuple:", "%tuple:a,", "%tuple:007", "%tuple:-0", "%tuple:18446744073709551616", "%tuple:@2031-02-31T00:00:00Z", "%tuple:@now", "%bytes:", "%bytes:%0",
	} {
		part, _ := keytext.Parse(typed)
		samples = append(samples, sample{Text: typed, Bytes: url.PathEscape(part)})
	}
	list, err := json.Marshal(samples)
	if err != nil {
		t.Fatal(err)
	}

	a := newAPI(t, nil)
	a.put(cache.K(cache.Tuple("customer", "0042"), cache.Tuple("order", 1)), "first")
	a.put(cache.K(cache.Tuple("customer", "0042"), "\xff\n"), "binary")
	drive(t, a, "keys", `
		const { keyParts, parameter } = await import('/ui/keytext.js');
		const raw = (escaped) => escaped.replace(/%(..)/g, (_, hex) => String.fromCharCode(parseInt(hex, 16)));
		for (const { key, text, bytes } of `+string(list)+`) {
			if (key && keyParts({ key })[1] !== text) see(text + ' is shown as ' + keyParts({ key })[1]);
			let read = '';
			try { read = parameter(text); } catch {}
			if (raw(read) !== raw(bytes)) see(text + ' is read as ' + read);
		}

		await press('Search');
		await until(() => $('tbody'));
		for (const row of all('tbody tr')) {
			const before = $('main pre');
			all('main > form input').forEach((input, i) => { input.value = row.children[i].textContent; });
			$('main form').requestSubmit();
			await until(() => $('main pre') && $('main pre') !== before && !$('[aria-disabled]'));
			see(texts('main h2, main pre'));
		}
		$('main input').value = '%tuple:customer,';
		await press('Count');
		see(await until(() => texts('#status')));`,
		"%tuple:customer,=0042 / %tuple:order,1; first", "%tuple:customer,=0042 / %bytes:%FF%0A; binary",
		"A part of the tuple is missing. Write = for an empty string.")
}

// isUnassigned reports whether Go does not know a character, which a browser with a later version of Unicode may.
func isUnassigned(r rune) bool {
	return !unicode.IsGraphic(r) && !unicode.In(r, unicode.Cc, unicode.Cf, unicode.Co)
}
