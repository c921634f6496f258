package evictflag

import (
	"strings"
	"testing"
)

func TestRulesAsTheyAreTyped(t *testing.T) {
	for text, want := range map[string]string{
		"page:=2GiB": "page:=2147483648B", "a=b=1.5kb, c=7 B": "a=b=1500B,c=7B", "*=1MB": "*=1000000B", "": "",
		"=1GiB": "unset shell variable", "page:*=1GiB": `use the prefix "page:"`, "page:": "PREFIX=SIZE", "a,b=1GiB": "PREFIX=SIZE",
		"a=2": "with a unit", "a=0GiB": "positive", "a=-1GiB": "positive", "a=99999999TiB": "positive",
	} {
		var rules Rules
		err := rules.Set(text)
		if err == nil && rules.String() != want || err != nil && (want == "" || !strings.Contains(err.Error(), want)) {
			t.Errorf("%q: got %v, %v, want %q", text, &rules, err, want)
		}
	}
}
