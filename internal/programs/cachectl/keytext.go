package cachectl

import (
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/base/keytext"
)

// keyWord returns one part of a key as an argument, so that it can be pasted into a command.
func keyWord(part string) string { return keytext.Word(part) }

// parseKeyArguments returns args with the parts of keys parsed. usage names the arguments, as in "PRIMARY [SECONDARY]", and
// further arguments repeat its pattern.
func parseKeyArguments(usage string, args []string) ([]string, error) {
	names := strings.Fields(strings.NewReplacer("[", "", "]", "", "...", "").Replace(usage))
	parsed := slices.Clone(args)
	for i, arg := range args {
		name := names[i%len(names)]
		if name != "PRIMARY" && name != "SECONDARY" && name != "PREFIX" {
			continue
		}
		part, err := keytext.Parse(arg)
		if err != nil {
			return nil, usagef("%s %s: %v", name, arg, err)
		}
		parsed[i] = part
	}
	return parsed, nil
}

// keyText returns a key as the two arguments that select it.
func keyText(k cache.Key) string { return keyWord(k.Primary) + " " + keyWord(k.Secondary) }

// keyCells returns the PRIMARY and SECONDARY columns of a table.
func keyCells(k cache.Key) (primary, secondary string) {
	if k.IsZero() {
		return "-", "-"
	}
	return keyWord(k.Primary), keyWord(k.Secondary)
}

// keyParts adds the unescaped parts of a key to JSON. They are omitted if JSON cannot represent them.
type keyParts struct {
	Primary   *string `json:"primary,omitempty"`
	Secondary *string `json:"secondary,omitempty"`
}

func partsOf(k cache.Key) keyParts {
	if k.IsZero() || !utf8.ValidString(k.Primary) || !utf8.ValidString(k.Secondary) {
		return keyParts{}
	}
	return keyParts{&k.Primary, &k.Secondary}
}

// maxHints bounds the suggestions for a key with many colons.
const maxHints = 4

// intendedKeys returns the keys that the arguments may have meant: the escaped form from JSON or a log, or both parts joined
// with a colon.
func intendedKeys(args []string) (keys []cache.Key) {
	joined := strings.Join(args, ":")
	if strings.Contains(joined, "%") && (len(args) == 1 || !strings.Contains(args[0], ":")) {
		if k, err := cache.ParseKey(joined); err == nil {
			keys = append(keys, k)
		}
	}
	if len(args) == 1 && len(keys) == 0 {
		for i := len(joined) - 1; i > 0 && len(keys) < maxHints; i-- {
			if joined[i] == ':' {
				keys = append(keys, cache.K(joined[:i], joined[i+1:]))
			}
		}
	}
	return slices.DeleteFunc(keys, func(k cache.Key) bool { return k == keyOf(args) })
}

// hintAtParts suggests other readings of a key that was not found.
func (c *call) hintAtParts(args []string) {
	keys := intendedKeys(args)
	if c.json || len(keys) == 0 {
		return
	}
	_, _ = fmt.Fprintln(c.errors, "The primary and the secondary are two unescaped arguments. Did you mean:")
	for _, k := range keys {
		_, _ = fmt.Fprintf(c.errors, "  cachectl %s %s\n", c.command.name, keyText(k))
	}
}
