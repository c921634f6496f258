package diagnosis

import "github.com/distributedcache/cache/internal/base/alertkind"

// Advice returns the recommended action for an alert, or "" if the alert's message is all the advice there is.
func Advice(name string) string { return alertkind.Of(name).Advice }
