// Package cmdline splits a command line into words. It needs no shell, which a container may lack, and it keeps the
// backslashes of Windows paths.
package cmdline

import (
	"errors"
	"fmt"
	"strings"
	"unicode"
)

// ShellOperators are the characters that would have a special meaning in a shell.
const ShellOperators = "|&;<>$`"

// Split splits a line at white space outside quotes, and removes the quotes. It fails if a quote is not closed, or if one of
// the characters in refused is outside quotes.
func Split(line, refused string) (words []string, _ error) {
	var quote rune
	inWord := false
	for _, r := range line {
		if quote == 0 && unicode.IsSpace(r) {
			inWord = false
			continue
		}
		if !inWord {
			words = append(words, "")
			inWord = true
		}
		switch {
		case quote != 0 && r == quote:
			quote = 0
		case quote == 0 && (r == '"' || r == '\''):
			quote = r
		case quote == 0 && strings.ContainsRune(refused, r):
			return nil, fmt.Errorf("%q needs a shell; use a script, or sh -c '...'", r)
		default:
			words[len(words)-1] += string(r)
		}
	}
	if quote != 0 {
		return nil, errors.New("a quote is not closed")
	}
	return words, nil
}
