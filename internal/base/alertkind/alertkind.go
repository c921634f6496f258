// Package alertkind is the table of all alerts and diagnostic findings. The packages that detect a condition raise it by its name.
// Metrics, webhooks and the diagnosis look up here what that name means.
package alertkind

import (
	"slices"
	"strings"
)

// Kind describes one condition.
type Kind struct {
	// Name is the name of the alert, without the subject that may follow a colon.
	Name string
	// Rule is the Prometheus rule for the same condition. It is empty for a finding that only a diagnosis makes.
	Rule string
	// Pages says that somebody must act at once. Other alerts can wait as a ticket.
	Pages bool
	// Shared says that several nodes raise the alert for the same cause.
	Shared bool
	// Advice says what helps. It is empty if that depends on the situation.
	Advice string
}

// All returns all kinds, the worst first.
func All() []Kind { return slices.Concat(outages(), threats(), slowdowns(), chores()) }

// Of returns the kind of an alert by its whole name. It is the zero Kind for an unknown name, such as that of an application's alert.
func Of(alert string) Kind {
	name, _, _ := strings.Cut(alert, ":")
	all := All()
	if i := indexOf(all, name); i < len(all) {
		return all[i]
	}
	return Kind{}
}

// Rank orders the names of kinds, the worst first. Unknown names come last.
func Rank(name string) int { return indexOf(All(), name) }

func indexOf(all []Kind, name string) int {
	if i := slices.IndexFunc(all, func(k Kind) bool { return k.Name == name }); i >= 0 {
		return i
	}
	return len(all)
}
