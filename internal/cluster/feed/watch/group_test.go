package watch

import (
	"fmt"
	"testing"
)

// Each group has a goroutine, and a client may watch thousands of different keys.
func TestManyGroupsDoNotLinger(t *testing.T) {
	f := &Service{groups: map[query]*group{}}
	last := &group{s: f}
	for i := range lingerGroupsMax {
		f.groups[query{prefix: fmt.Sprint(i)}] = last
	}
	if p := last.timeout(); p != groupLinger {
		t.Errorf("a group lingers for %v", p)
	}
	f.groups[query{prefix: "more"}] = last
	if p := last.timeout(); p != 0 {
		t.Errorf("one of too many groups lingers for %v", p)
	}
}
