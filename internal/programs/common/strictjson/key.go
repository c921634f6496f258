package strictjson

import (
	"bytes"
	"fmt"
	"strings"

	"github.com/distributedcache/cache"
)

// Key is a key in a request: an object with both parts as plain strings, or the joined form
// "primary:secondary", escaped as Key.String does.
type Key struct {
	cache.Key
	ambiguous string // the joined form, if it has several unescaped colons
}

// UnmarshalJSON implements json.Unmarshaler for Decode, which has already checked the syntax and the Unicode.
func (k *Key) UnmarshalJSON(data []byte) (err error) {
	*k = Key{}
	if data[0] == '"' {
		return k.SetJoined(unquote(data))
	}
	type parts cache.Key // without UnmarshalText
	if err := unmarshal(data, (*parts)(&k.Key)); err != nil {
		return invalidf(`expected {"primary": "...", "secondary": "..."} or "primary:secondary": %v`, err)
	}
	return nil
}

// SetJoined parses the joined form.
func (k *Key) SetJoined(joined []byte) error {
	*k = Key{}
	if bytes.Count(joined, []byte(":")) > 1 {
		k.ambiguous = string(joined)
	}
	return k.UnmarshalText(joined)
}

// SplitWarning says how a joined key with several unescaped colons is split. It returns "" for any
// other text. Users who name keys like user:1001:profile rarely mean the primary "user".
func SplitWarning(joined string) string {
	key, err := cache.ParseKey(joined)
	if err != nil || strings.Count(joined, ":") < 2 {
		return ""
	}
	return fmt.Sprintf("key %.200q has several colons and was split at the first one: primary %.200q, secondary %.200q",
		joined, key.Primary, key.Secondary)
}

// Warning returns the SplitWarning of the first ambiguous key, with the number of others and a
// remedy, or "" if no key is ambiguous.
func Warning(keys ...Key) string {
	warning, others := "", 0
	for _, k := range keys {
		switch {
		case k.ambiguous == "":
		case warning == "":
			warning = SplitWarning(k.ambiguous)
		default:
			others++
		}
	}
	if warning == "" {
		return ""
	}
	if others > 0 {
		warning += fmt.Sprintf(" (and %d more like it)", others)
	}
	return warning + `. To choose the parts yourself, write the key as {"primary": "...", "secondary": "..."}`
}
