package checker

import (
	"strings"
	"testing"

	"kahuna/tests/checker/history"
)

func expectViolation(t *testing.T, found []string, want string) {
	t.Helper()
	if got := strings.Join(found, "\n"); (got == "") != (want == "") || !strings.Contains(got, want) {
		t.Errorf("found %q, want %q", got, want)
	}
}

func TestLeases(t *testing.T) {
	for want, change := range map[string]func(*Lease){
		"":            func(*Lease) {},
		"ended early": func(l *Lease) { l.SafeUntil = 31 },
		"was used":    func(l *Lease) { l.LastUsed = 31 },
		"outlived":    func(l *Lease) { l.Complete, l.Reads[3].Present = false, 1 },
		"half of":     func(l *Lease) { l.Reads[1].Present = 2 },
		"went early":  func(l *Lease) { l.Reads[0].Present = 0 },
	} {
		l := Lease{SafeUntil: 20, Ended: 30, LastUsed: 10, Names: 3, Complete: true,
			Reads: []LeaseRead{{11, 12, 3}, {19, 21, 0}, {29, 35, 3}, {31, 32, 0}}}
		change(&l)
		expectViolation(t, Leases([]Lease{l}), want)
	}
}

func TestFencedWrites(t *testing.T) {
	holds := []FencingHold{{Token: 1, Granted: 10, Lost: history.Never}, {Token: 2, Granted: 20, Lost: 30}}
	for _, c := range []struct {
		want   string
		writes []FencedWrite
	}{
		{"", []FencedWrite{{1, 19, 1}, {2, 29, 2}}},
		{"was lost", []FencedWrite{{1, 21, 1}}},
		{"was lost", []FencedWrite{{2, 31, 1}}},
		{"was lost", []FencedWrite{{3, 15, 1}}},
		{"larger token", []FencedWrite{{1, 19, 2}, {2, 21, 1}}},
	} {
		expectViolation(t, FencedWrites(holds, c.writes), c.want)
	}
}
