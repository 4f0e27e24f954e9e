package raftgroup

import (
	"os"
	"regexp"
	"testing"
)

// The workarounds depend on behaviour that hashicorp/raft does not document, and the library can
// change it without breaking the build.
func TestRaftVersionIsPinned(t *testing.T) {
	const reviewed = "v1.8.0"
	mod, err := os.ReadFile("../go.mod")
	if err != nil {
		t.Fatal(err)
	}
	// A replace directive is a second match.
	found := regexp.MustCompile(`github\.com/hashicorp/raft (\S+)`).FindAllStringSubmatch(string(mod), -1)
	if len(found) != 1 || found[0][1] != reviewed {
		t.Errorf("go.mod has %q, but the workarounds were written for %s; check each row of "+
			`"Workarounds for hashicorp/raft" in docs/internals/raft.md, then update this test`, found, reviewed)
	}
}
