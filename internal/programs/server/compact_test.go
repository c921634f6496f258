package server

import (
	"reflect"
	"testing"

	"github.com/distributedcache/cache/internal/programs/common/strictjson"
)

// FuzzReadCompact checks that the shortcut accepts a batch of the Go client, and never disagrees with strictjson.
func FuzzReadCompact(f *testing.F) {
	const batch = `{"atomic":true,"ops":[{"op":"put","key":"a%3A:é","value":"","encoding":"base64"},` +
		`{"op":"put","key":"a:b:c","value":"/w==","encoding":"base64","expires_at":"2030-01-31T18:00:00Z"}]}`
	if !new(multiPutJSON).readCompact([]byte(batch), 2) || new(multiPutJSON).readCompact([]byte(batch), 1) {
		f.Error("the shortcut must accept a batch of 2 with a limit of 2, but not of 1")
	}
	f.Add(batch)
	f.Fuzz(func(t *testing.T, body string) {
		for i := range min(len(body), 400) + 1 {
			variants := []string{body[:i]}
			for _, edit := range []string{"", `"`, `\`, ",", "%", " ", "}", "]}", "\n", "\xff", `\ud800`, `,"value":""`, `,"if_absent":true`} {
				variants = append(variants, body[:i]+edit+body[i:], body[:i]+edit+body[min(i+1, len(body)):])
			}
			for _, variant := range variants {
				var got, want multiPutJSON
				if got.readCompact([]byte(variant), 2) {
					if err := strictjson.Decode([]byte(variant), &want); err != nil {
						t.Fatalf("accepted %q: %v", variant, err)
					}
				}
				if !reflect.DeepEqual(got, want) {
					t.Fatalf("%q: got %+v, want %+v", variant, got, want)
				}
			}
		}
	})
}
