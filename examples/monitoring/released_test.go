package main

import (
	"os"
	"strings"
	"testing"
)

// Each line of the file has the name, type and labels of a released metric.
func TestReleasedMetrics(t *testing.T) {
	text, err := os.ReadFile("testdata/released.txt")
	if err != nil || len(text) == 0 {
		t.Fatalf("no released metrics: %v", err)
	}
	current := exported(t)
	for line := range strings.Lines(string(text)) {
		words := strings.Fields(line)
		name, kind, labels := words[0], words[1], words[2:]
		if !strings.HasPrefix(current[name], kind+" ") {
			t.Errorf("the %s %s is gone", kind, name)
		}
		for _, label := range labels {
			if !strings.Contains(current[name], "`"+label+"`") {
				t.Errorf("%s has lost the label %s", name, label)
			}
		}
	}
}
