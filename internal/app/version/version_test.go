package version

import (
	"runtime"
	"runtime/debug"
	"strings"
	"testing"
)

func TestString(t *testing.T) {
	stamped := []debug.BuildSetting{{Key: "vcs.revision", Value: "abc"}, {Key: "vcs.modified", Value: "true"}}
	tests := map[string]struct {
		info   debug.BuildInfo
		commit string
		want   string
	}{
		"nothing known":     {debug.BuildInfo{}, "", "commit unknown\n"},
		"from a tree":       {debug.BuildInfo{Main: debug.Module{Version: "(devel)"}, Settings: stamped}, "", "commit abc with changes\n"},
		"set by the linker": {debug.BuildInfo{Settings: stamped}, "def", "commit def\n"},
	}
	for name, test := range tests {
		got := from(&test.info, test.commit).String()
		if want := "kahuna " + Number + "\n" + test.want + runtime.Version() + " "; !strings.HasPrefix(got, want) {
			t.Errorf("%s: got %q, want %q", name, got, want)
		}
	}
	if Get().Go != runtime.Version() {
		t.Errorf("Get gives %+v", Get())
	}
}
