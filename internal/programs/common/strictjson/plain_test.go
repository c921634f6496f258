package strictjson

import (
	"strings"
	"testing"
)

// FuzzPlain checks that the fast path accepts only what the token checks accept, and all of that unless it has escapes.
func FuzzPlain(f *testing.F) {
	for _, seed := range []string{
		`{}`, ` {"ops":[{"op":"put","value":"n:{\"\\"},{"op":true}],"op":-1e3} `, `[]`, `"a"`, `{"a":null}`, `{"a":[null]}`, `{"A":1}`,
		`{"a":1,"a":2}`, `{"a":{"b":1},"a":2}`, `{"a":1,"\u0061":2}`, `{"a":1}}`, `{"a":`, `{"a":[[[[[[[1]]]]]]]}`, `{"a":[[[[[[[[1]]]]]]]]}`,
		`{"a":1,"b":1,"c":1,"d":1,"e":1,"f":1,"g":1,"h":1,"i":1,"j":1,"k":1,"l":1,"m":1,"n":1,"o":1,"p":1}`,
		`{"a":1,"b":1,"c":1,"d":1,"e":1,"f":1,"g":1,"h":1,"i":1,"j":1,"k":1,"l":1,"m":1,"n":1,"o":1,"p":1,"q":1}`,
	} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		fast, fault := plain([]byte(text)), checkTokens([]byte(text))
		if fast && fault != nil || !fast && fault == nil && !strings.Contains(text, `\u`) {
			t.Errorf("%q: plain is %v, but the fault is %v", text, fast, fault)
		}
	})
}
