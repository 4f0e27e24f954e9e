package node_test

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"kahuna/internal/base/testutil/disktest"
	"kahuna/internal/cluster/clustertest"
	"kahuna/internal/cluster/node"
)

func TestLogIsStamped(t *testing.T) {
	for _, logVolume := range []bool{false, true} {
		dir := disktest.Dir(t)
		path := filepath.Join(dir, "log", "stamp")
		synctest.Test(t, func(t *testing.T) {
			cfg := clustertest.Config(dir, 1)
			if logVolume {
				cfg.LogDiskFree = func() (uint64, error) { return 1 << 30, nil }
			}
			n := clustertest.Open(t, cfg)
			first, err := os.ReadFile(path)
			if err != nil {
				t.Error(err)
			}
			time.Sleep(cfg.GC.CheckpointInterval * 3 / 2)
			later, _ := os.ReadFile(path)
			if renewed := !bytes.Equal(first, later); renewed != logVolume {
				t.Errorf("log volume: %t; stamped while running: %t", logVolume, renewed)
			}
			clustertest.Close(t, n)
			if err := os.WriteFile(path, later, 0o600); err != nil {
				t.Fatal(err)
			}
			if _, err := node.Open(cfg); !strings.Contains(fmt.Sprint(err), "outdated copy") {
				t.Errorf("with a stamp from before the shutdown, Open returns %v", err)
			}
		})
	}
}
