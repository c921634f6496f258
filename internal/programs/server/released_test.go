package server

import (
	"bytes"
	"encoding/json"
	"net/http"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/distributedcache/cache/internal/programs/server/configfile"
	"github.com/distributedcache/cache/internal/test/testkit"
)

// released is what programs, dashboards and scripts use that were written against a released server.
type released struct {
	Flags    []string
	Settings []string // of the configuration file
	Requests []struct {
		Method, Path, Body string
		Has                []string // what the answer has: status, type, headers, and the paths and types of JSON fields
	}
	Metrics map[string][]string // by name the labels of each series, with the values that queries name
}

func readReleased(t *testing.T) (r released) {
	t.Helper()
	data, err := os.ReadFile("testdata/released.json")
	if err == nil {
		err = json.Unmarshal(data, &r)
	}
	if err != nil || len(r.Flags) < 50 || len(r.Requests) < 40 || len(r.Metrics) < 50 {
		t.Fatalf("%d flags, %d requests, %d metrics, %v", len(r.Flags), len(r.Requests), len(r.Metrics), err)
	}
	return r
}

func TestReleasedFlags(t *testing.T) {
	set := flags(new(config))
	for _, name := range readReleased(t).Flags {
		if set.Lookup(name) == nil {
			t.Errorf("--%s is gone", name)
		}
	}
	settings := configfile.Settings()
	for _, name := range readReleased(t).Settings {
		section, name, _ := strings.Cut(name, ".")
		if _, ok := settings[section][name]; !ok {
			t.Errorf("%s.%s of the configuration file is gone", section, name)
		}
	}
}

// TestReleasedAnswers sends what released servers were asked, in the same order, and wants all that their answers and
// metrics had.
func TestReleasedAnswers(t *testing.T) {
	cfg := testConfig(t)
	cfg.nodeID, cfg.shards = "n1", 30 // as released servers had
	at, stop := startServe(t, cfg)
	defer func() {
		if err := stop(); err != nil {
			t.Error(err)
		}
	}()
	client := &http.Client{Transport: &http.Transport{}}
	defer client.CloseIdleConnections()
	testkit.Eventually(t, time.Minute, "a first sample", func() bool {
		_, samples := fetch(t, client, "GET", "http://"+at.rest.Addr().String()+"/api/monitoring/history", "")
		return strings.Contains(samples, "goroutines")
	})
	r := readReleased(t)
	for _, q := range r.Requests {
		has := ask(t, client, q.Method, "http://"+at.rest.Addr().String()+q.Path, q.Body)
		for _, want := range q.Has {
			if !slices.Contains(has, want) {
				t.Errorf("%s %s %s: no %q among %q", q.Method, q.Path, q.Body, want, has)
			}
		}
	}
	_, text := fetch(t, client, "GET", "http://"+at.metrics.Addr().String()+"/metrics", "")
	series := seriesOf(text)
	for name, list := range r.Metrics {
		for _, want := range list {
			if !slices.ContainsFunc(series[name], func(labels []string) bool {
				return !slices.ContainsFunc(strings.Fields(want), func(label string) bool { return !slices.Contains(labels, label) })
			}) {
				t.Errorf("metric %s has no series with %q", name, want)
			}
		}
	}
	if n := len(series["cache_storage_disk_bytes"]); n != 1 {
		t.Errorf("cache_storage_disk_bytes has %d series; a sum over nodes counts each", n)
	}
}

// ask returns what an answer has.
func ask(t *testing.T, client *http.Client, method, url, body string) (has []string) {
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), method, url, strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	resp, err := client.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = resp.Body.Close() }()
	var data bytes.Buffer
	if _, err := data.ReadFrom(resp.Body); err != nil {
		t.Fatal(err)
	}
	if err := checkExchange(req, []byte(body), answer{resp.StatusCode, resp.Header, data.Bytes()}); err != nil {
		t.Errorf("%s %s does not match openapi.yaml: %.600v", method, url, err)
	}
	has = []string{"status " + resp.Status[:3], "type " + resp.Header.Get("Content-Type"), "body " + strings.TrimSpace(data.String())}
	for name := range resp.Header {
		has = append(has, "header "+strings.ToLower(name))
	}
	for line := range bytes.Lines(data.Bytes()) {
		var value any
		if json.Unmarshal(line, &value) == nil {
			for _, at := range []string{"", "line"} { // the latter for one of many
				has = append(has, fieldsOf(value, at)...)
			}
		}
	}
	return has
}

// fieldsOf returns the paths and types of a JSON value.
func fieldsOf(v any, at string) (fields []string) {
	switch v := v.(type) {
	case map[string]any:
		fields = append(fields, at+" object")
		for name, value := range v {
			fields = append(fields, fieldsOf(value, at+"."+name)...)
		}
	case []any:
		fields = append(fields, at+" array")
		for _, value := range v {
			fields = append(fields, fieldsOf(value, at+"[]")...)
		}
	case string:
		fields = append(fields, at+" string")
	case float64:
		fields = append(fields, at+" number")
	case bool:
		fields = append(fields, at+" bool")
	}
	return fields
}

var (
	seriesLine = regexp.MustCompile(`(?m)^(\w+)(?:\{(.*)\})? \S+$`)
	labelText  = regexp.MustCompile(`(\w+)="((?:[^"\\]|\\.)*)"`)
)

// seriesOf returns the labels of each series by metric, as name and as name=value.
func seriesOf(text string) map[string][][]string {
	series := map[string][][]string{}
	for _, line := range seriesLine.FindAllStringSubmatch(text, -1) {
		var labels []string
		for _, l := range labelText.FindAllStringSubmatch(line[2], -1) {
			labels = append(labels, l[1], l[1]+"="+l[2])
		}
		series[line[1]] = append(series[line[1]], labels)
	}
	return series
}
