package diagnosis

import "github.com/distributedcache/cache/internal/base/alertkind"

// Advice says what helps against an alert; "" if its message has to do.
func Advice(name string) string { return alertkind.Of(name).Advice }
