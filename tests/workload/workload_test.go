package workload

import "testing"

func TestAtLeast(t *testing.T) {
	one := Counts{"a": 1}
	if one.AtLeast(one) != nil || one.AtLeast(Counts{"a": 2}) == nil || Counts(nil).AtLeast(one) == nil {
		t.Error("the minimums are not enforced")
	}
}

func TestParseList(t *testing.T) {
	if got := parseList("1,22,"); len(got) != 2 || got[1] != 22 {
		t.Error(got)
	}
	if got := parseList(""); len(got) != 0 {
		t.Error(got)
	}
	if got := parseList("1,x,"); len(got) != 2 || got[1] != -1 {
		t.Errorf("garbage was skipped: %v", got)
	}
}
