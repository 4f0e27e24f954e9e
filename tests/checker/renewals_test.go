package checker

import (
	"strings"
	"testing"
)

func TestHold(t *testing.T) {
	grant := Renewal{0, 1, true, 7}
	for name, c := range map[string]struct {
		attempts []Renewal
		want     Holding
	}{
		"kept":                     {[]Renewal{grant, {2, 3, true, 7}, {12, 17, true, 7}}, Holding{5, ""}},
		"kept through errors":      {[]Renewal{grant, {2, 5, false, 0}, {5, 9, false, 0}, {9, 15, true, 7}}, Holding{13, ""}},
		"renewed too late":         {[]Renewal{grant, {2, 9, false, 0}, {9, 16, true, 7}}, Holding{14, "no renewal succeeded"}},
		"counted from the request": {[]Renewal{grant, {2, 10, true, 7}, {10, 18, true, 7}}, Holding{8, "no renewal succeeded"}},
		"never renewed":            {[]Renewal{grant, {2, 9, false, 0}, {9, 16, false, 0}}, Holding{14, "no renewal succeeded"}},
		"ended early":              {[]Renewal{grant, {2, 3, true, 0}, {4, 5, true, 0}}, Holding{1, "returned token 0"}},
	} {
		got := Hold(c.attempts, 15)
		if got.Outage != c.want.Outage || !strings.Contains(got.Lost, c.want.Lost) || (got.Lost == "") != (c.want.Lost == "") {
			t.Errorf("%s: got %+v, want %+v", name, got, c.want)
		}
	}
}
