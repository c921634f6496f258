package main

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
)

// cell identifies the measurements of one system in one row.
type cell struct {
	setup
	workload
	system string
}

// table has the figures of each cell, one for each repeat.
type table map[cell][]figures

var titles = map[string]string{cacheSystem: "Cache", etcdSystem: "etcd", natsSystem: "NATS", badgerSystem: "Badger", boltSystem: "bbolt"}

// print prints a Markdown table for each setup, with the median rates and the cache's ratio to each other system.
func (t table) print(out io.Writer, s settings) {
	var header, others []string
	for _, system := range s.systems {
		if header = append(header, titles[system]); system != cacheSystem && slices.Contains(s.systems, cacheSystem) {
			others = append(others, system)
		}
	}
	for _, system := range others {
		header = append(header, "Cache / "+titles[system])
	}
	mounts, _ := os.ReadFile("/proc/self/mounts") // without it, the caption has the directory
	for _, at := range s.setups() {
		fmt.Fprintf(out, "\nOperations per second on %s, with %d-byte values:\n\n| Operation | Clients | %s |\n|---|--:|%s\n",
			fileSystem(string(mounts), at.dir), at.valueBytes, strings.Join(header, " | "), strings.Repeat("--:|", len(header)))
		for _, w := range s.workloads() {
			fmt.Fprintf(out, "| %s | %d |", w.name, w.clients)
			for _, system := range s.systems {
				fmt.Fprintf(out, " %s |", rate(t[cell{at, w, system}]))
			}
			for _, system := range others {
				fmt.Fprintf(out, " %s |", ratio(t[cell{at, w, cacheSystem}], t[cell{at, w, system}]))
			}
			fmt.Fprintln(out)
		}
		if s.details {
			t.printDetails(out, s, at)
		}
	}
}

func (t table) printDetails(out io.Writer, s settings, at setup) {
	fmt.Fprint(out, "\n| Operation | Clients | System | p50 ms | p99 ms | CPU s per 1,000 |\n|---|--:|---|--:|--:|--:|\n")
	for _, w := range s.workloads() {
		for _, system := range s.systems {
			if fs := t[cell{at, w, system}]; len(fs) > 0 {
				fmt.Fprintf(out, "| %s | %d | %s | %.3g | %.3g | %.3g |\n", w.name, w.clients, titles[system],
					medianOf(fs, func(f figures) float64 { return f.p50 }), medianOf(fs, func(f figures) float64 { return f.p99 }),
					medianOf(fs, func(f figures) float64 { return f.cpuPer1000 }))
			}
		}
	}
}

// rate formats the median rate with three significant digits.
func rate(fs []figures) string {
	if len(fs) == 0 {
		return "-"
	}
	rounded, _ := strconv.ParseFloat(fmt.Sprintf("%.3g", medianOf(fs, func(f figures) float64 { return f.perSecond })), 64)
	text := fmt.Sprintf("%.0f", rounded)
	for i := len(text) - 3; i > 0; i -= 3 {
		text = text[:i] + "," + text[i:]
	}
	return text
}

// ratio formats the median of the ratios within each repeat, and their range.
func ratio(own, other []figures) string {
	if len(own) == 0 || len(own) != len(other) {
		return "-"
	}
	ratios := make([]float64, len(own))
	for i := range ratios {
		ratios[i] = own[i].perSecond / other[i].perSecond
	}
	text := fmt.Sprintf("%.2f", medianOf(ratios, func(r float64) float64 { return r }))
	if len(ratios) > 1 {
		text += fmt.Sprintf(" (%.2f to %.2f)", slices.Min(ratios), slices.Max(ratios))
	}
	return text
}

// medianOf returns the median of a figure over the repeats.
func medianOf[T any](repeats []T, of func(T) float64) float64 {
	n := len(repeats)
	values := make([]float64, n)
	for i := range values {
		values[i] = of(repeats[i])
	}
	slices.Sort(values)
	return (values[(n-1)/2] + values[n/2]) / 2
}

// fileSystem returns the type of the file system that holds dir, according to a Linux mount table, or else dir.
func fileSystem(mounts, dir string) string {
	path, _ := filepath.Abs(dir)
	if resolved, err := filepath.EvalSymlinks(path); err == nil {
		path = resolved
	}
	name, longest := dir, 0
	for line := range strings.Lines(mounts) {
		if f := strings.Fields(line); len(f) > 2 && len(f[1]) >= longest && strings.HasPrefix(path+"/", strings.TrimSuffix(f[1], "/")+"/") {
			name, longest = f[2], len(f[1])
		}
	}
	return name
}
