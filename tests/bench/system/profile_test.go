package system

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

func instanceServing(t *testing.T, handler http.HandlerFunc) *Instance {
	server := httptest.NewServer(handler)
	t.Cleanup(server.Close)
	addr := server.Listener.Addr().String()
	return &Instance{Listen: [][]string{{addr}, {addr}}}
}

func TestProfile(t *testing.T) {
	prefix := filepath.Join(t.TempDir(), "profiles", "set")
	inst := instanceServing(t, func(w http.ResponseWriter, r *http.Request) { fmt.Fprint(w, r.URL) })
	if err := inst.Profile(t.Context(), prefix, 2900*time.Millisecond); err != nil {
		t.Fatal(err)
	}
	for file, want := range map[string]string{"-n0.cpu.pprof": "/debug/pprof/profile?seconds=2",
		"-n1.before.pprof": "/debug/pprof/heap?gc=1", "-n1.after.pprof": "/debug/pprof/heap?gc=1"} {
		if got, err := os.ReadFile(prefix + file); err != nil || string(got) != want {
			t.Errorf("%s: %q, %v", file, got, err)
		}
	}
	if err := instanceServing(t, http.NotFound).Profile(t.Context(), prefix, 0); err == nil || !strings.Contains(err.Error(), "status 404") {
		t.Errorf("a server without profiles: %v", err)
	}
}
