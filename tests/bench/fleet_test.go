package main

import (
	"bytes"
	"runtime"
	"strings"
	"testing"

	"kahuna/internal/base/testutil/longtest"
)

func TestFleetOnKahuna(t *testing.T) {
	longtest.SkipIfShort(t)
	longtest.SkipIfQuick(t)
	if runtime.GOOS != "linux" {
		t.Skip("the part fleet reads /proc")
	}
	dir := t.TempDir()
	args := strings.Fields("--quick --parts fleet --systems kahuna --instances 20 --tls --spread --faults restart --dir")
	var out, progress bytes.Buffer
	if code := run(t.Context(), append(args, dir), &out, &progress); code != exitOK {
		t.Fatalf("exit code %d\n%s%s", code, &out, &progress)
	}
	for _, want := range []string{"| Lost sessions | 0 |", "| `restart` | Kahuna | 0 | 0 | 0 |"} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("missing %q in\n%s", want, &out)
		}
	}
	if strings.Contains(out.String(), "| 0 | 0 | 0 | 0.00 |") {
		t.Errorf("the restart caused no new connection:\n%s", &out)
	}
	mustBeEmpty(t, dir)
}
