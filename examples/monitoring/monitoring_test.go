package main

import (
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"go.yaml.in/yaml/v3"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/test/testkit"
	"github.com/distributedcache/cache/metrics"
)

// Time is real: Prometheus is another program.
func TestMain(m *testing.M) { testkit.VerifyNoLeaks(m) }

func TestDashboardIsUpToDate(t *testing.T) {
	if have, err := os.ReadFile(dashboardFile); err != nil || string(have) != string(dashboardJSON()) {
		t.Errorf("%s is not what the code makes; run: go run ./examples/monitoring examples/monitoring (%v)", dashboardFile, err)
	}
}

// rule is an alert rule of Prometheus.
type rule struct {
	Name   string `yaml:"alert"`
	Expr   string
	For    string            // for how long it has to be so; "" = at once
	Labels map[string]string // cache_alert: that of the cache itself, for the same condition
}

func rules() []rule {
	var file struct{ Groups []struct{ Rules []rule } }
	text, err := os.ReadFile("prometheus-rules.yml")
	if err == nil {
		err = yaml.Unmarshal(text, &file)
	}
	if err != nil || len(file.Groups) != 1 || len(file.Groups[0].Rules) < 30 {
		panic(fmt.Sprintf("%d groups: %v", len(file.Groups), err))
	}
	return file.Groups[0].Rules
}

// The cache also raises alerts itself, for installations without Prometheus. Both must have the same ones.
func TestRulesAreTheAlertsOfTheCache(t *testing.T) {
	have := map[string]string{}
	for _, r := range rules() {
		if alert := r.Labels["cache_alert"]; alert != "" {
			have[alert] = r.Name
		}
	}
	if want := metrics.Rules(); !maps.Equal(have, want) {
		t.Errorf("the rules are for these alerts:\n%v\nthe cache has these:\n%v", have, want)
	}
}

// described is a Registerer that notes what could be collected.
type described map[string]bool

var fullName = regexp.MustCompile(`fqName: "([^"]+)"`)

func (d described) Register(c prometheus.Collector) error {
	ch := make(chan *prometheus.Desc)
	go func() {
		defer close(ch)
		c.Describe(ch)
	}()
	for desc := range ch {
		d[fullName.FindStringSubmatch(desc.String())[1]] = true
	}
	return nil
}

func (d described) MustRegister(cs ...prometheus.Collector) {
	for _, c := range cs {
		_ = d.Register(c)
	}
}

func (d described) Unregister(prometheus.Collector) bool { return true }

var metricName = regexp.MustCompile(`\b(cache|go|process)_[a-z0-9_]+`)

// expressions returns all that is asked of Prometheus, by where it stands.
func expressions() map[string]string {
	all := map[string]string{}
	for _, r := range rules() {
		all["rule "+r.Name] = r.Expr
	}
	for _, row := range rows() {
		for _, p := range row.panels {
			for _, q := range p.Targets {
				all["panel "+p.Title+" "+q.LegendFormat] = q.Expr
			}
		}
	}
	return all
}

func TestMetricsExist(t *testing.T) {
	known := described{}
	known.MustRegister(collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	c, err := cache.Open(cache.Options{Observe: cache.ObserveOptions{Registerer: known}})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if len(known) < 60 {
		t.Fatalf("only %d metrics are known", len(known))
	}
	for name := range exported(t) { // adds those of the server
		known[name] = true
	}
	used := map[string]bool{}
	for where, expr := range expressions() {
		for _, name := range metricName.FindAllString(expr, -1) {
			for _, suffix := range []string{"_bucket", "_sum", "_count"} {
				name = strings.TrimSuffix(name, suffix)
			}
			if used[name] = true; !known[name] {
				t.Errorf("%s: there is no metric %s", where, name)
			}
		}
	}
	t.Logf("%d of %d metrics are used", len(used), len(known))
}

func TestDashboard(t *testing.T) {
	var d struct{ Panels []*panel }
	if err := json.Unmarshal(dashboardJSON(), &d); err != nil {
		t.Fatal(err)
	}
	if len(d.Panels) < 30 {
		t.Errorf("%d panels", len(d.Panels))
	}
	for i, p := range d.Panels {
		if p.ID != i+1 || p.GridPos.X+p.GridPos.W > 24 || p.Type != "row" && (p.Datasource == nil || len(p.Targets) == 0) {
			t.Errorf("panel %+v", p)
		}
		if overlaps := slices.ContainsFunc(d.Panels[:i], func(o *panel) bool {
			a, b := p.GridPos, o.GridPos
			return a.X < b.X+b.W && b.X < a.X+a.W && a.Y < b.Y+b.H && b.Y < a.Y+a.H
		}); overlaps {
			t.Errorf("%q lies on another panel", p.Title)
		}
	}
}

// Prometheus 3 writes the bounds and quantiles of scraped series as 1.0 where older versions have 1.
func TestBoundsHaveNoVersion(t *testing.T) {
	whole := regexp.MustCompile(`\b(le|quantile)="[0-9]+(\.0)?"`)
	for where, expr := range expressions() {
		if found := whole.FindString(expr); found != "" {
			t.Errorf("%s: %s finds nothing in some versions of Prometheus; use =~", where, found)
		}
	}
}
