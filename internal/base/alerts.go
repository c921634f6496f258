package base

import (
	"cmp"
	"fmt"
	"math"
	"time"
)

// AlertOptions holds the thresholds at which a cache raises alerts. Zero selects the default, and a negative threshold disables
// the alert.
type AlertOptions struct {
	// For is how long a threshold must be exceeded before its alert fires. The
	// default is 5 minutes.
	For time.Duration
	// ErrorShare is the fraction of operations that may fail because shards are
	// unavailable, overloaded, out of space or corrupt. The default is 0.01.
	ErrorShare float64
	// SlowReads and SlowWrites are p99 latency thresholds for each type of
	// operation, excluding scans, View and Update. The default is 100 ms.
	SlowReads, SlowWrites time.Duration
	// SlowSyncs is the p99 latency threshold for fsync. The default is 100 ms.
	SlowSyncs time.Duration
	// ReplicaLag is the number of log entries by which a replica may lag. The
	// default is 10,000.
	ReplicaLag int64
	// HotKeyShare is the fraction of all operations that one key may receive, once
	// it receives at least 500 per second. The default is 0.3.
	HotKeyShare float64
	// UnusualLatency is the factor by which the p99 latency of puts and gets may
	// exceed that of recent hours. The default is 10. It is ignored below 10 ms and
	// in the first hour after startup.
	UnusualLatency float64
	// UnusualRate is the factor by which the read or write rate may differ from
	// that of recent hours. It is disabled by default, because nights and batch
	// jobs normally differ from daytime load.
	UnusualRate float64
	// CertificateExpiry is how long before the node's certificate expires its alert
	// fires. The default is 14 days, but at most a quarter of the certificate's
	// lifetime, or 4% of a lifetime of up to 35 days. A CA is reported 30 days
	// ahead, or earlier if this is longer. If it is negative, the node's own
	// certificate is reported only once it has expired.
	CertificateExpiry time.Duration
}

// WithDefaults returns the options with zero values replaced by their defaults, and negative thresholds by infinite ones.
func (o AlertOptions) WithDefaults() AlertOptions {
	o.For = cmp.Or(max(o.For, 0), 5*time.Minute)
	limit := func(v *float64, standard float64) {
		if *v = cmp.Or(*v, standard); *v < 0 {
			*v = math.Inf(1)
		}
	}
	limit(&o.ErrorShare, 0.01)
	limit(&o.HotKeyShare, 0.3)
	limit(&o.UnusualLatency, 10)
	limit(&o.UnusualRate, -1)
	for _, d := range []*time.Duration{&o.SlowReads, &o.SlowWrites, &o.SlowSyncs} {
		if *d = cmp.Or(*d, 100*time.Millisecond); *d < 0 {
			*d = math.MaxInt64
		}
	}
	if o.ReplicaLag = cmp.Or(o.ReplicaLag, 10_000); o.ReplicaLag < 0 {
		o.ReplicaLag = math.MaxInt64
	}
	return o
}

// Faults validates the options. It calls tell for each invalid field, with its value and a description of the allowed values.
func (o AlertOptions) Faults(tell func(field string, value any, why string)) {
	for _, f := range []struct {
		name        string
		value       float64
		above, most float64
	}{
		{"ErrorShare", o.ErrorShare, 0, 1},
		{"HotKeyShare", o.HotKeyShare, 0, 1},
		{"UnusualLatency", o.UnusualLatency, 1, math.MaxFloat64},
		{"UnusualRate", o.UnusualRate, 1, math.MaxFloat64},
	} {
		if math.IsNaN(f.value) || f.value > f.most || f.value > 0 && f.value <= f.above {
			why := fmt.Sprintf("the value must be above %g", f.above)
			if f.most == 1 {
				why += " and at most 1"
			}
			tell(f.name, f.value, why+"; 0 selects the default, -1 disables the alert")
		}
	}
	if o.For < 0 {
		tell("For", o.For, "the value must not be negative; 0 is the default")
	}
}
