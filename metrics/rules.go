package metrics

import "github.com/distributedcache/cache/internal/base/alertkind"

// Rules returns the Prometheus rule that stands for the same condition as an alert, by the name of
// the alert. What follows a colon in a name is not part of it: that says what the alert is about.
func Rules() map[string]string {
	rules := map[string]string{}
	for _, kind := range alertkind.All() {
		if kind.Rule != "" {
			rules[kind.Name] = kind.Rule
		}
	}
	return rules
}
