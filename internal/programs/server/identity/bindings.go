package identity

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"
)

// attributes are the claims of a verified token, or the fields of a verified certificate.
type attributes map[string][]string

// A binding gives roles to the credentials that match all of its patterns.
type binding struct {
	Match map[string]string `yaml:"match"`
	Roles []string          `yaml:"roles"`
}

type bindings []binding

func (all bindings) validate() error {
	for i, b := range all {
		if err := b.validate(); err != nil {
			return fmt.Errorf("binding %d: %w", i+1, err)
		}
	}
	return nil
}

func (b *binding) validate() error {
	if len(b.Match) == 0 {
		return errors.New("match is required")
	}
	if len(b.Roles) == 0 || slices.Contains(b.Roles, "") {
		return errors.New("roles must list at least one role, and no empty name")
	}
	for name, pattern := range b.Match {
		if pattern == "" || strings.Count(pattern, "*") > 1 {
			return fmt.Errorf("%s is %q; expected a value with at most one *", name, pattern)
		}
	}
	return nil
}

func (b *binding) matches(have attributes) bool {
	for name, pattern := range b.Match {
		if !slices.ContainsFunc(have[name], func(value string) bool { return matches(pattern, value) }) {
			return false
		}
	}
	return true
}

// matches reports whether a value fits a pattern, in which one * stands for one or more characters.
func matches(pattern, value string) bool {
	prefix, suffix, wild := strings.Cut(pattern, "*")
	if !wild {
		return value == pattern
	}
	before, ends := strings.CutSuffix(value, suffix)
	escapesSeparator := strings.HasSuffix(before, `\`) && strings.IndexAny(suffix, ",+") == 0 // as in the subject CN=eve\,OU=ops
	return ends && !escapesSeparator && len(before) > len(prefix) && strings.HasPrefix(before, prefix)
}

// maxSubjectBytes is twice the limit of OpenID Connect.
const maxSubjectBytes = 512

// mapping turns the attributes that one provider vouches for into a principal.
type mapping struct {
	provider string
	nameFrom []string // the first of these attributes that is present is the subject
	bindings bindings
}

// apply returns the principal's name and the roles of all matching bindings. An unmapped principal has a name and an error.
func (m *mapping) apply(have attributes) (name string, roles []string, err error) {
	at := slices.IndexFunc(m.nameFrom, func(from string) bool { return len(have[from]) > 0 && have[from][0] != "" })
	if at < 0 {
		return "", nil, fmt.Errorf("the credential has no %s to name its holder", strings.Join(m.nameFrom, " or "))
	}
	subject := have[m.nameFrom[at]][0]
	if len(subject) > maxSubjectBytes || !utf8.ValidString(subject) || strings.ContainsFunc(subject, unicode.IsControl) {
		return "", nil, fmt.Errorf("the subject must be printable text of at most %d bytes", maxSubjectBytes)
	}
	name = m.provider + ":" + subject
	for _, b := range m.bindings {
		if b.matches(have) {
			roles = append(roles, b.Roles...)
		}
	}
	if len(roles) == 0 {
		return name, nil, fmt.Errorf("no binding in the identities file matches %s", name)
	}
	slices.Sort(roles)
	return name, slices.Compact(roles), nil
}
