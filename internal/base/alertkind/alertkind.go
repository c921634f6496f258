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
	// Rule is the name of the Prometheus rule for the same condition. It is empty for a finding that only a diagnosis reports.
	Rule string
	// Pages means that the alert should page an operator. Other alerts can wait as a ticket.
	Pages bool
	// Shared means that several nodes raise the alert for the same cause.
	Shared bool
	// Advice is the recommended action. It is empty if the action depends on the situation.
	Advice string
}

// All returns all kinds, the most severe first.
func All() []Kind { return slices.Concat(outages(), threats(), slowdowns(), chores()) }

// Of returns the kind of an alert, whose name may include a subject after a colon. It returns the zero Kind for an unknown name, such as
// that of an application's alert.
func Of(alert string) Kind {
	name, _, _ := strings.Cut(alert, ":")
	all := All()
	if i := indexOf(all, name); i < len(all) {
		return all[i]
	}
	return Kind{}
}

// Rank returns the position of a kind in All, for sorting by severity. Unknown names rank last.
func Rank(name string) int { return indexOf(All(), name) }

func indexOf(all []Kind, name string) int {
	if i := slices.IndexFunc(all, func(k Kind) bool { return k.Name == name }); i >= 0 {
		return i
	}
	return len(all)
}
