package loadgen

import (
	"bytes"
	"encoding/json"
	"errors"
	"math"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/distributedcache/cache/internal/programs/common/accounts"
)

// sample is a result with everything in it.
func sample() *result {
	var sum tally
	for i := range 200 {
		sum.of([]string{opGet, opTransfer}[i%2]).add(time.Duration(i+1)*time.Millisecond, nil)
	}
	for range 3 {
		sum.of(opTransfer).add(0, errors.New("lost"))
	}
	sum.Late, sum.Missed, sum.Confirmed, sum.Unknown = 1, 2, 100, 1
	rep := summarize(&sum, &workload{Duration: time.Second}, cost{[]processUsage{
		{Node: "node-1", CPUSeconds: 1.5, RSSBytes: 1 << 27}, {Node: "node-2", CPUSeconds: 0.5, RSSBytes: 1 << 26},
	}, 0.25})
	rep.Leaders = map[string]int{"node-1": 20, "node-2": 10}
	rep.Transfers = checkTransfers(accounts.Books{Accounts: 1000, Balance: 1000 * openingBalance, Sent: 100}, 1000, 100, 1)
	other := rep
	other.All.PerSecond *= 1.1
	return &result{
		Format: formatVersion, Command: []string{"loadgen", "--for", "1s"}, Machine: "Z80", Revision: "c0ffee",
		Runs: []runs{{Nodes: 2, Repeats: []repeat{rep, other}}},
	}
}

// A result file is read as it was written.
func TestResultFile(t *testing.T) {
	want, name := sample(), filepath.Join(t.TempDir(), "result.json")
	if err := want.write(name); err != nil {
		t.Fatal(err)
	}
	if got, err := readResult(name); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("%+v: %v", got, err)
	}
}

func TestTableShowsEverything(t *testing.T) {
	var out bytes.Buffer
	sample().print(&out)
	for _, want := range []string{
		"Z80", "repeat 2 of 2", "over 2 repeats", "transfer failed: 3 other, such as: lost", "THE RATE WAS NOT KEPT: 2 calls", "1 calls started more than 2ms late",
		"node-1 leads 20 shards", "adds up", "128 MiB", "THE MACHINE WAS BUSY", "p99.9", "4.390 % of all that were to start", "cost: 10 CPU seconds",
	} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("no %q in\n%s", want, out.String())
		}
	}
}

// Calls that failed, never began or got stuck were not prompt either.
func TestPromptIsOfAllStarts(t *testing.T) {
	sum := tally{Missed: 3, Stuck: 1}
	for i := range 8 {
		var err error
		if i > 5 {
			err = errors.New("no")
		}
		sum.of(opGet).add(time.Millisecond, err)
	}
	r := summarize(&sum, &workload{Duration: time.Second}, cost{})
	if of, all := r.Ops[0].Latency.Prompt, r.All.Latency.Prompt; math.Abs(of-6./8) > 1e-9 || math.Abs(all-6./12) > 1e-9 {
		t.Errorf("%v of the gets and %v of all were prompt, want 0.75 and 0.5", of, all)
	}
}

// What a node in another process has seen is the same here.
func TestTallyTravels(t *testing.T) {
	var sum, back tally
	for i := range 1000 {
		sum.of(opGet).add(time.Duration(i)*time.Millisecond, nil)
	}
	text, err := json.Marshal(sum)
	if err == nil {
		err = json.Unmarshal(text, &back)
	}
	if err != nil || back.Ops[opGet].Latency.TotalCount() != 1000 || back.Ops[opGet].Latency.Max() != sum.Ops[opGet].Latency.Max() {
		t.Errorf("%v: %s", err, text)
	}
}

func TestBadResults(t *testing.T) {
	name := filepath.Join(t.TempDir(), "result.json")
	for text, want := range map[string]string{
		"": "no result", "{": "no result", `{"format": 1}`: "format 1", `{"format": 2}`: "no runs", `{"format":2,"runs":[{}]}`: "without repeats",
		`{"format":2,"runs":3}`: "no result",
	} {
		if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		if _, err := readResult(name); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%.60q: %v, want %q", text, err, want)
		}
	}
	if _, err := readResult(name + "x"); !errors.Is(err, os.ErrNotExist) {
		t.Error(err)
	}
}
