package checker

import (
	"testing"

	"kahuna/tests/checker/history"
)

func TestTenures(t *testing.T) {
	first := Tenure{Lock: "a", Token: 5, SafeUntil: 10, Missed: history.Never}
	for name, c := range map[string]struct {
		second Tenure
		want   string
	}{
		"kept":         {Tenure{Lock: "a", Token: 6, SafeUntil: 30, Missed: history.Never}, ""},
		"expired":      {Tenure{Lock: "a", Token: 6, SafeUntil: 30, Missed: 30}, ""},
		"another lock": {Tenure{Lock: "b", Token: 5, SafeUntil: 30, Missed: history.Never}, ""},
		"ended early":  {Tenure{Lock: "a", Token: 6, SafeUntil: 30, Missed: 29}, "ended early"},
		"inherited":    {Tenure{Lock: "a", Token: 5, SafeUntil: 30, Missed: history.Never}, "no new token"},
	} {
		t.Run(name, func(t *testing.T) { expectViolation(t, Tenures([]Tenure{first, c.second}), c.want) })
	}
}
