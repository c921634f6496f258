package cmdline

import (
	"slices"
	"testing"
)

func TestSplit(t *testing.T) {
	for line, want := range map[string][]string{
		"":                        nil,
		" a\tb  c ":               {"a", "b", "c"},
		`a "b c" d'e "f'g ''`:     {"a", "b c", `de "fg`, ""},
		`"C:\Program Files\a" \b`: {`C:\Program Files\a`, `\b`},
		`sh -c 'a | b'`:           {"sh", "-c", "a | b"},
	} {
		if got, err := Split(line, ShellOperators); err != nil || !slices.Equal(got, want) {
			t.Errorf("Split(%q) = %q, %v; want %q", line, got, err, want)
		}
	}
	for _, line := range []string{`a "b`, "a | b"} {
		if got, err := Split(line, ShellOperators); err == nil {
			t.Errorf("Split(%q) = %q, want an error", line, got)
		}
	}
	if got, err := Split("a $b", ""); err != nil || !slices.Equal(got, []string{"a", "$b"}) {
		t.Errorf("with nothing refused: %q, %v", got, err)
	}
}
