package metrics

import "github.com/distributedcache/cache/internal/base/alertkind"

// Rules maps the name of each alert to the name of the Prometheus rule for the same condition. The names exclude the subject, which
// follows a colon in the name of an active alert.
func Rules() map[string]string {
	rules := map[string]string{}
	for _, kind := range alertkind.All() {
		if kind.Rule != "" {
			rules[kind.Name] = kind.Rule
		}
	}
	return rules
}
