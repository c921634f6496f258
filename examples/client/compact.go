package client

import (
	"github.com/distributedcache/cache/internal/programs/common/compactjson"
)

// compactReader is a large response with a shortcut for the layout that servers usually send.
type compactReader interface {
	// readCompact has the effect of json.Unmarshal, or returns false and changes nothing.
	readCompact(body []byte) bool
}

// readCompact reads a page of a scan that has items and no warning.
func (p *pageJSON) readCompact(body []byte) bool {
	var page pageJSON
	r := compactjson.NewReader(body)
	r.Expect(`{"items":[`)
	for more := true; more; more = r.Accept(",") {
		var item itemJSON
		r.Check(item.Key.UnmarshalText(readKey(r)))
		if r.Accept(`,"value":`) {
			item.Value = string(r.Text())
		}
		if r.Accept(`,"encoding":"base64"`) {
			item.Encoding = "base64"
		}
		r.Expect(`,"version":`)
		item.Version = Version(r.Uint())
		if r.Accept(`,"expires_at":`) {
			r.Check(item.ExpiresAt.UnmarshalText(r.Text()))
		}
		r.Expect("}")
		page.Items = append(page.Items, item)
	}
	r.Expect(`],"next_cursor":`)
	page.NextCursor = string(r.Text())
	if r.Expect("}"); r.Done() {
		*p = page
	}
	return r.Done()
}

// readCompact reads results that have no sums, errors or warning.
func (b *batchJSON) readCompact(body []byte) bool {
	var results []resultJSON
	r := compactjson.NewReader(body)
	r.Expect(`{"results":[`)
	for more := true; more; more = r.Accept(",") {
		key := string(readKey(r))
		r.Expect(`,"version":`)
		results = append(results, resultJSON{Key: key, Version: Version(r.Uint())})
		r.Expect("}")
	}
	if r.Expect("]}"); r.Done() {
		b.Results = results
	}
	return r.Done()
}

// readKey reads the start of an item or a result. It returns the joined key and skips the parts, which older servers omit.
func readKey(r *compactjson.Reader) []byte {
	r.Expect(`{"key":`)
	key := r.Text()
	if r.Accept(`,"primary":`) {
		r.Text()
		r.Expect(`,"secondary":`)
		r.Text()
	}
	return key
}
