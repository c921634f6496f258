package base

import (
	"fmt"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"
)

// Limits of a node's labels. They are sent with every liveness probe.
const (
	MaxLabels          = 16
	MaxLabelNameBytes  = 64
	MaxLabelValueBytes = 512
)

// Member is one node's view of a cluster member. The type cache.Member documents the fields.
type Member struct {
	ID         string
	Labels     map[string]string
	Started    time.Time
	Serving    bool
	Self       bool
	Zone       string
	ZoneRank   int
	NoReplicas bool
}

// CheckLabels returns an error that wraps ErrInvalid unless labels are within the limits and printable.
func CheckLabels(labels map[string]string) error {
	if len(labels) > MaxLabels {
		return fmt.Errorf("%w: Labels has %d entries, the maximum is %d", ErrInvalid, len(labels), MaxLabels)
	}
	for name, value := range labels {
		switch {
		case name == "" || len(name) > MaxLabelNameBytes || !printable(name):
			return fmt.Errorf("%w: Labels: name %.80q must be 1 to %d bytes of printable text", ErrInvalid, name, MaxLabelNameBytes)
		case len(value) > MaxLabelValueBytes || !printable(value):
			return fmt.Errorf("%w: Labels: the value of %q must be at most %d bytes of printable text", ErrInvalid, name, MaxLabelValueBytes)
		}
	}
	return nil
}

func printable(s string) bool {
	return utf8.ValidString(s) && !strings.ContainsFunc(s, func(r rune) bool { return !unicode.IsPrint(r) })
}
