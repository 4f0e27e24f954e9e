package consistency

import (
	"fmt"
	"testing"
	"unicode"
)

func TestCompare(t *testing.T) {
	// Each character is a member: its digest, in lower case for a non-voter, or ? for a voter
	// without one.
	for members, want := range map[string]string{
		"AAA":    "false [0 1 2] []",
		"AB?":    "true [] []",
		"ABC":    "true [] []",
		"AB":     "true [] []",
		"BAA":    "true [1 2] [0]",
		"AAB??":  "true [] []",
		"AABB":   "true [] []",
		"ABACA":  "true [0 2 4] [1 3]",
		"AABbbb": "true [0 1] [2 3 4 5]",
		"A??aaa": "false [] []",
	} {
		var replicas []Replica
		for i, c := range members {
			r := Replica{Node: fmt.Sprint(i), Voter: !unicode.IsLower(c)}
			if c != '?' {
				r.Digest = string(unicode.ToUpper(c))
			}
			replicas = append(replicas, r)
		}
		v := compare(replicas)
		if got := fmt.Sprint(v.differ, v.majority, v.minority); got != want {
			t.Errorf("%s: got %s, want %s", members, got, want)
		}
	}
}
