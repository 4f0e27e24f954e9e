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

func TestLargeValueCheck(t *testing.T) {
	k := largeKey{acked: 7, unknown: []int{3}}
	whole := largeValue(7)
	for value, want := range map[string]bool{
		whole: true, largeValue(3): true, largeValue(6): false, "": false, whole[:len(whole)-1]: false, whole[:900] + "x" + whole[901:]: false,
	} {
		if k.mayHold(value) != want {
			t.Errorf("a value of %d bytes that begins with %.9q should be accepted: %t", len(value), value, want)
		}
	}
}
