package loadgen

import (
	"fmt"
	"slices"
	"strings"
)

// preset is a named workload: an operation mix and a key distribution.
type preset struct {
	name, mix, distribution string
}

// presets returns the named workloads that any store can run, in the order of the report.
func presets() []preset {
	return []preset{
		{"ycsb-a", "get=50,put=50", distZipf},
		{"ycsb-b", "get=95,put=5", distZipf},
		{"ycsb-c", "get", distZipf},
		{"ycsb-d", "get-latest=95,insert=5", distZipf},
		{"ycsb-e", "scan-short=95,insert=5", distZipf},
		{"ycsb-f", "get=50,get-put=50", distZipf},
		{"payments", opPay, distUniform},
		{"payments-hot", opPayHot, distUniform},
		{"payments-hot2", opPayHot2, distUniform},
		{"update-one", opUpdateOne, distUniform},
		{"queue", opQueue, distUniform},
		// Last, because its keys keep expiring after it has finished.
		{"sessions", "session-get=60,session-create=30,session-refresh=10", distUniform},
	}
}

func allPresets() []preset { return append(presets(), tpccPreset()) }

func presetNames() (names []string) {
	for _, p := range allPresets() {
		names = append(names, p.name)
	}
	return names
}

func presetNamed(name string) (preset, error) {
	i := slices.Index(presetNames(), name)
	if i < 0 {
		return preset{}, fmt.Errorf("unknown workload %q; choose from %s", name, strings.Join(presetNames(), ", "))
	}
	return allPresets()[i], nil
}

// parsePresets parses a comma-separated list of workload names, or "all".
func parsePresets(list string) (chosen []preset, err error) {
	if list == "all" {
		return presets(), nil
	}
	for name := range strings.SplitSeq(list, ",") {
		p, err := presetNamed(strings.TrimSpace(name))
		if err != nil {
			return nil, err
		}
		chosen = append(chosen, p)
	}
	return chosen, nil
}

// applyTo returns w with the preset's mix and distribution.
func (p preset) applyTo(w workload) workload {
	_ = w.Mix.Set(p.mix) // TestPresets parses every mix
	w.Distribution = p.distribution
	return w
}
