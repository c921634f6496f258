package metrics

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/distributedcache/cache/internal/base"
)

// Collector exposes a Set, and the sizes that a snapshot function returns, as
// Prometheus metrics. Every metric has the label "node".
type Collector struct {
	set  *Set
	read func() (base.Stats, Parts)

	operations *prometheus.Desc
	durations  *prometheus.Desc
	slow       *prometheus.Desc
	alerts     *prometheus.Desc
	parts      []partMetric
}

// NewCollector returns a collector for set and the results of read. read is called once per scrape, and must be safe for concurrent
// use. The collector ignores Stats.Ops.
func NewCollector(set *Set, read func() (base.Stats, Parts)) *Collector {
	return newCollector(set, read, func(label string) string { return label })
}

// newCollector is like NewCollector, but passes the name of each label through named.
func newCollector(set *Set, read func() (base.Stats, Parts), named func(label string) string) *Collector {
	labels := prometheus.Labels{named("node"): set.cfg.Node}
	desc := func(name, help string, variable ...string) *prometheus.Desc {
		names := make([]string, len(variable))
		for i := range variable {
			names[i] = named(variable[i])
		}
		return prometheus.NewDesc("cache_"+name, help, names, labels)
	}
	c := &Collector{
		set:        set,
		read:       read,
		operations: desc("operations_total", "Operations by kind and outcome.", "op", "outcome"),
		durations:  desc("operation_duration_seconds", "Operation latency.", "op"),
		slow:       desc("slow_operations_total", "Operations that exceeded the slow-operation threshold."),
		alerts:     desc("alert_active", "1 for each active alert. The subject label is the affected node or shard.", "alert", "subject"),
	}
	for _, f := range fields() {
		value := func(p *Parts, emit func(float64, ...string)) {
			if f.shown(&p.stats) {
				emit(f.value(&p.stats))
			}
		}
		c.parts = append(c.parts, partMetric{part{name: f.name, kind: f.kind, value: value}, desc(f.name, f.help)})
	}
	for _, p := range slices.Concat(partList(), kindList(), watchList(), evictionList(), archiveList(), siteList()) {
		c.parts = append(c.parts, partMetric{p, desc(p.name, p.help, p.labels...)})
	}
	return c
}

// Register registers a collector with reg, and returns a function that unregisters it. Two caches can share a Registerer if their
// nodes have different names. Registering a second node with the same name fails with an error that wraps base.ErrInvalid. If reg
// is nil, Register does nothing.
//
// A Registerer may add labels of its own, such as the node or the version of the program. If one of the cache's labels has the same
// name, the cache's label gets the prefix "cache_".
func (s *Set) Register(reg prometheus.Registerer, read func() (base.Stats, Parts)) (unregister func(), err error) {
	if reg == nil {
		return func() {}, nil
	}
	c := NewCollector(s, read)
	err = reg.Register(c)
	if _, again := errors.AsType[prometheus.AlreadyRegisteredError](err); err != nil && !again {
		c = newCollector(s, read, func(label string) string {
			if addsLabel(reg, label) {
				return "cache_" + label
			}
			return label
		})
		err = reg.Register(c)
	}
	if err != nil {
		return nil, fmt.Errorf("%w: registering the metrics of node %q: %w", base.ErrInvalid, s.cfg.Node, err)
	}
	return func() { reg.Unregister(c) }, nil
}

// addsLabel reports whether reg adds a label with this name to every metric. It finds out by registering a metric that already has the
// label.
func addsLabel(reg prometheus.Registerer, label string) bool {
	probe := prometheus.NewGauge(prometheus.GaugeOpts{
		Name: "cache_has_label_" + label, Help: "Not collected.", ConstLabels: prometheus.Labels{label: ""},
	})
	err := reg.Register(probe)
	if err == nil {
		reg.Unregister(probe)
	}
	_, again := errors.AsType[prometheus.AlreadyRegisteredError](err)
	return err != nil && !again
}

// Describe implements prometheus.Collector.
func (c *Collector) Describe(ch chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{c.operations, c.durations, c.slow, c.alerts} {
		ch <- d
	}
	for _, p := range c.parts {
		ch <- p.desc
	}
}

// Collect implements prometheus.Collector.
func (c *Collector) Collect(ch chan<- prometheus.Metric) {
	for op := range numOps {
		h := c.set.histogram(op)
		c.collectOp(ch, op, &h)
	}
	emit(ch, c.slow, prometheus.CounterValue, float64(c.set.slowN.Load()))
	for _, alert := range c.set.Alerts() {
		kind, subject, _ := strings.Cut(alert.Name, ":")
		if kind == "node_silent" {
			kind = alert.Name // existing alert rules match this alert by its full name, with the subject
		}
		emit(ch, c.alerts, prometheus.GaugeValue, 1, kind, subject)
	}
	stats, parts := c.read()
	parts.stats = stats
	for i := range c.parts {
		if !parts.NoReplicas || !needsReplicas(c.parts[i].name) {
			c.parts[i].collect(ch, &parts)
		}
	}
}

// collectOp emits the metrics of one kind of operation. It omits outcomes that have never occurred, except "ok" and, for operations
// on data, the failures of the cache. Those start at 0, because Prometheus's rate would miss the first failure if the series only
// appeared then.
func (c *Collector) collectOp(ch chan<- prometheus.Metric, op Op, h *histogram) {
	for i, o := range outcomes() {
		if n := h.outcomes[i]; n > 0 || i == 0 || o.class == cacheFailure && op <= OpUpdate {
			emit(ch, c.operations, prometheus.CounterValue, float64(n), op.String(), o.label)
		}
	}
	emitHistogram(ch, c.durations, h.count, h.sum, h.cumulative(), op.String())
}

// The upper bounds of the exported latency buckets are the powers of two from 2^10 ns (about 1 us) to 2^34 ns (about 17 s). Dashboards
// and rules may refer to them, so they must not change.
const (
	exposedMinBits = 10
	exposedMaxBits = 34
)

// cumulative returns the exported buckets. It maps each upper bound, in seconds, to the number of observations up to that bound.
func (h *histogram) cumulative() map[float64]uint64 {
	buckets := make(map[float64]uint64, exposedMaxBits-exposedMinBits+1)
	total, next := uint64(0), 0
	for exp := exposedMinBits; exp <= exposedMaxBits; exp++ {
		le := time.Duration(1) << exp
		for ; next < base.LatencyBuckets && base.LatencyBound(next) <= le; next++ {
			total += h.buckets[next]
		}
		buckets[le.Seconds()] = total
	}
	return buckets
}

func emitHistogram(ch chan<- prometheus.Metric, d *prometheus.Desc, count uint64, sum time.Duration, buckets map[float64]uint64, labels ...string) {
	m, err := prometheus.NewConstHistogram(d, count, sum.Seconds(), buckets, labels...)
	if err != nil {
		m = prometheus.NewInvalidMetric(d, err)
	}
	ch <- m
}

func emit(ch chan<- prometheus.Metric, d *prometheus.Desc, kind prometheus.ValueType, v float64, labels ...string) {
	m, err := prometheus.NewConstMetric(d, kind, v, labels...)
	if err != nil {
		m = prometheus.NewInvalidMetric(d, err)
	}
	ch <- m
}
