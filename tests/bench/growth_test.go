package main

import (
	"bytes"
	"runtime"
	"strings"
	"testing"

	"kahuna/internal/base/testutil/longtest"
	"kahuna/tests/bench/growth"
)

func TestGrowthOnKahuna(t *testing.T) {
	longtest.SkipIfShort(t)
	longtest.SkipIfQuick(t)
	if runtime.GOOS != "linux" {
		t.Skip("the part growth reads /proc")
	}
	dir := t.TempDir()
	args := strings.Fields("--quick --parts growth --nodes 1 --size 200 --systems kahuna,redis --dir")
	var out, progress bytes.Buffer
	if code := run(t.Context(), append(args, dir), &out, &progress); code != exitOK {
		t.Fatalf("exit code %d\n%s%s", code, &out, &progress)
	}
	for _, name := range growth.Names() {
		if !strings.Contains(out.String(), "`"+name+"`") {
			t.Errorf("the job %s is neither measured nor skipped in\n%s", name, &out)
		}
	}
	mustBeEmpty(t, dir)
}
