package script

import (
	"math/rand/v2"
	"os"
	"strings"
	"testing"
)

// grammar maps each symbol of testdata/grammar.txt to its alternatives.
type grammar map[string][]string

func readFile(t testing.TB, path string) string {
	data, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(data)
}

func readGrammar(t testing.TB) grammar {
	g := grammar{"prelude": {readFile(t, "testdata/prelude.lua")}, "newline": {"\n"}}
	var symbol string
	for line := range strings.Lines(readFile(t, "testdata/grammar.txt")) {
		switch line[0] {
		case '@':
			symbol = strings.TrimSpace(line[1:])
		case '\t':
			g[symbol] = append(g[symbol], strings.Split(strings.TrimSpace(line), " | ")...)
		}
	}
	return g
}

func (g grammar) program(r *rand.Rand) string {
	var out strings.Builder
	g.expand(&out, r, "program", 5+r.IntN(3))
	return out.String()
}

// expand writes a random alternative of symbol. Without depth left, a recursive symbol takes its first one.
func (g grammar) expand(out *strings.Builder, r *rand.Rand, symbol string, depth int) {
	alternatives := g[symbol]
	text := alternatives[0]
	if depth > 0 || !strings.Contains(text, "@") {
		text = alternatives[r.IntN(len(alternatives))]
	}
	for {
		literal, reference, found := strings.Cut(text, "@")
		out.WriteString(literal)
		if !found {
			return
		}
		text = strings.TrimLeft(reference, "abcdefghijklmnopqrstuvwxyz")
		g.expand(out, r, reference[:len(reference)-len(text)], depth-1)
	}
}
