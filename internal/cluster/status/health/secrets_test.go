package health

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
)

func TestSecretChecker(t *testing.T) {
	var s Service
	for _, step := range []struct {
		name                 string
		changed              bool   // this node's secrets change before the round
		refuse, silent, down string // peers
		probed, refusing     string
	}{
		{name: "start", silent: "c", probed: "abc"},
		{name: "a late peer", probed: "c"},
		{name: "nothing has changed"},
		{name: "a new secret", changed: true, refuse: "ab", probed: "abc", refusing: "ab"},
		{name: "one peer has followed", refuse: "b", probed: "ab", refusing: "b"},
		{name: "a peer has restarted with another secret", refuse: "bc", down: "c", probed: "bc", refusing: "bc"},
		{name: "a peer has stopped", silent: "c", down: "c", probed: "bc"},
	} {
		if step.changed {
			s.SecretsChanged()
		}
		var mu sync.Mutex
		var probed []string
		s.secrets.check([]string{"a", "b", "c"}, func(id string) bool { return id == step.down }, func(id string) (bool, error) {
			mu.Lock()
			defer mu.Unlock()
			probed = append(probed, id)
			if id == step.silent {
				return false, errors.New("no answer")
			}
			return !strings.Contains(step.refuse, id), nil
		})
		sorted := func(ids []string) string { return strings.Join(slices.Sorted(slices.Values(ids)), "") }
		if sorted(probed) != step.probed || sorted(s.secrets.refusing()) != step.refusing {
			t.Errorf("%s: probed %q, refusing %q", step.name, probed, s.secrets.refusing())
		}
	}
}

func TestCheckOfAnOldSecretIsDiscarded(t *testing.T) {
	var s Service
	reachable := func(string) bool { return false }
	s.secrets.check([]string{"a"}, reachable, func(string) (bool, error) {
		s.SecretsChanged()
		return true, nil
	})
	s.secrets.check([]string{"a"}, reachable, func(string) (bool, error) { return false, nil })
	if len(s.secrets.refusing()) != 1 {
		t.Error("the new secret was not checked")
	}
}

func TestSecretMismatchNamesTheOddNode(t *testing.T) {
	for _, refusals := range []map[string][]string{
		{"n2": {"n3", "n1"}},
		{"n1": {"n2"}, "n3": {"n2"}},
		{"n1": {"n2"}, "n2": {"n1", "n3"}, "n3": {"n2"}},
	} {
		v := healthyView(t, 3)
		r := v.evaluate()
		v.addSecretMismatches(r, refusals)
		if r.Verdict != Degraded || r.FaultTolerance != 0 || !strings.HasPrefix(r.Reason, "the cluster secret of n2 differs from that of n1, n3") ||
			fmt.Sprint(r.SecretMismatches) != "[[n1 n2] [n2 n3]]" || !strings.Contains(r.NextStep(), "cluster-secret-file") {
			t.Errorf("%v: %s: %s, %v; %s", refusals, r.Verdict, r.Reason, r.SecretMismatches, r.NextStep())
		}
	}
}
