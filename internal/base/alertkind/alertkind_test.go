package alertkind

import "testing"

func TestNamesAndRulesAreUnique(t *testing.T) {
	rules := map[string]bool{}
	for i, k := range All() {
		if Rank(k.Name) != i || rules[k.Rule] {
			t.Errorf("%s repeats a name or a rule", k.Name)
		}
		rules[k.Rule] = k.Rule != ""
		if needsRule := k.Pages || k.Shared; needsRule && k.Rule == "" {
			t.Errorf("%s is described as an alert, but has no rule", k.Name)
		}
	}
}

func TestLookUp(t *testing.T) {
	if k := Of("node_silent:n2"); k.Rule != "NodeDown" || !k.Pages || !k.Shared {
		t.Errorf("an alert with a subject has the kind %+v", k)
	}
	if k := Of("payments_late"); k != (Kind{}) || Rank("payments_late") != len(All()) {
		t.Errorf("an unknown alert has the kind %+v and the rank %d", k, Rank("payments_late"))
	}
}
