// Package roles defines the JSON form of roles, which is used in requests to the server and in administrators' role files.
package roles

import (
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/programs/common/strictjson"
)

func invalidf(format string, args ...any) error {
	return fmt.Errorf("%w: %s", cache.ErrInvalid, fmt.Sprintf(format, args...))
}

// Rule is a cache.Rule. Its range is one primary, all with a prefix, from start to before
// end, or, if it names none of them, all keys.
type Rule struct {
	Primary       *string         `json:"primary,omitempty"`
	PrimaryPrefix *string         `json:"primary_prefix,omitempty"`
	Start         *strictjson.Key `json:"start,omitempty"`
	End           *strictjson.Key `json:"end,omitempty"`
	Allow         []string        `json:"allow,omitempty"`
	Deny          []string        `json:"deny,omitempty"`
}

// Role is a cache.Role.
type Role struct {
	Name  string `json:"name,omitempty"`
	Rules []Rule `json:"rules"`
}

// Of returns the JSON of a role.
func Of(r cache.Role) Role {
	out := Role{Name: r.Name, Rules: []Rule{}}
	for _, rule := range r.Rules {
		out.Rules = append(out.Rules, ofRule(rule))
	}
	return out
}

// Parse returns the role that the JSON means. An error says what is wrong with a rule, and matches cache.ErrInvalid.
func (in *Role) Parse() (cache.Role, error) {
	role := cache.Role{Name: in.Name}
	for i := range in.Rules {
		rule, err := in.Rules[i].parse()
		if err != nil {
			return role, fmt.Errorf("rules[%d]: %w", i, err)
		}
		role.Rules = append(role.Rules, rule)
	}
	return role, nil
}

// Warning says how bounds with several unescaped colons were split, or is empty if there are none.
func (in *Role) Warning() string { return strictjson.Warning(in.bounds()...) }

func (in *Role) bounds() (keys []strictjson.Key) {
	for _, rule := range in.Rules {
		for _, bound := range []*strictjson.Key{rule.Start, rule.End} {
			if bound != nil {
				keys = append(keys, *bound)
			}
		}
	}
	return keys
}

// rights are the names of the rights, in the order of their bits.
func rights() []string {
	return []string{"read", "write", "operate", "secure", "audit", "monitor", "backup", "renew"}
}

func parseRights(names []string) (a cache.Access, err error) {
	for _, name := range names {
		i := slices.Index(rights(), name)
		if i < 0 {
			return 0, invalidf("unknown permission %q; expected one of %s", name, strings.Join(rights(), ", "))
		}
		a |= 1 << i
	}
	return a, nil
}

func rightNames(a cache.Access) (names []string) {
	for i, name := range rights() {
		if a&(1<<i) != 0 {
			names = append(names, name)
		}
	}
	return names
}

func (in *Rule) parse() (r cache.Rule, err error) {
	for name, part := range map[string]*string{"primary": in.Primary, "primary_prefix": in.PrimaryPrefix} {
		if part != nil && *part == "" { // such as a variable of a script that is not set
			return r, invalidf("%s is empty; omit it for a rule that covers all keys", name)
		}
	}
	for name, bound := range map[string]*strictjson.Key{"start": in.Start, "end": in.End} {
		if bound != nil && bound.IsZero() {
			return r, invalidf("%s is empty; omit it for an open-ended range", name)
		}
	}
	bounds := in.Start != nil || in.End != nil
	switch {
	case in.Primary != nil && in.PrimaryPrefix != nil, bounds && (in.Primary != nil || in.PrimaryPrefix != nil):
		return r, invalidf("use only one of primary, primary_prefix and start/end in a rule")
	case in.Primary != nil:
		r.Range = cache.Primary(*in.Primary)
	case in.PrimaryPrefix != nil:
		r.Range = cache.PrimaryPrefix(*in.PrimaryPrefix)
	}
	if in.Start != nil {
		r.Range.Start = in.Start.Key
	}
	if in.End != nil {
		r.Range.End = in.End.Key
	}
	if r.Allow, err = parseRights(in.Allow); err != nil {
		return r, err
	}
	if r.Deny, err = parseRights(in.Deny); err != nil {
		return r, err
	}
	if over := (r.Allow | r.Deny) &^ (cache.MayRead | cache.MayWrite); over != 0 && r.Range != cache.All() {
		return r, invalidf("%s: this permission applies to the whole cache; grant it in a rule without keys", strings.Join(rightNames(over), ", "))
	}
	return r, nil
}

func ofRule(r cache.Rule) Rule {
	out := Rule{Allow: rightNames(r.Allow), Deny: rightNames(r.Deny)}
	primary := r.Range.Start.Primary
	switch {
	case r.Range == cache.All():
	case utf8.ValidString(primary) && r.Range == cache.Primary(primary):
		out.Primary = &primary
	case utf8.ValidString(primary) && r.Range == cache.PrimaryPrefix(primary):
		out.PrimaryPrefix = &primary
	default:
		if r.Range.Start != (cache.Key{}) {
			out.Start = &strictjson.Key{Key: r.Range.Start}
		}
		if r.Range.End != (cache.Key{}) {
			out.End = &strictjson.Key{Key: r.Range.End}
		}
	}
	return out
}

// File is a list of roles, as servers answer it and files have it.
type File struct {
	Roles []Role `json:"roles"`
}

// Warning is [Role.Warning] for all roles of the file.
func (f *File) Warning() string {
	var keys []strictjson.Key
	for i := range f.Roles {
		keys = append(keys, f.Roles[i].bounds()...)
	}
	return strictjson.Warning(keys...)
}

// ReadFile reads a file of roles. The error names the role that is not valid, and matches cache.ErrInvalid.
func ReadFile(text []byte) (File, error) {
	var file File
	if err := strictjson.Decode(text, &file); err != nil {
		return file, err
	}
	seen := map[string]bool{}
	for i := range file.Roles {
		r := &file.Roles[i]
		switch _, err := r.Parse(); {
		case r.Name == "":
			return file, invalidf("role %d has no name", i+1)
		case seen[r.Name]:
			return file, invalidf("role %q is defined twice", r.Name)
		case err != nil:
			return file, fmt.Errorf("role %q: %w", r.Name, err)
		}
		seen[r.Name] = true
	}
	return file, nil
}
