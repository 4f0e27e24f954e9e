package membership_test

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"

	"kahuna/internal/base/testutil/disktest"
	"kahuna/internal/cluster/clustertest"
	"kahuna/internal/cluster/node"
)

func TestIdentityDamage(t *testing.T) {
	dir := disktest.Dir(t)
	path := filepath.Join(dir, "node.json")
	synctest.Test(t, func(t *testing.T) { clustertest.Close(t, clustertest.Open(t, clustertest.Config(dir, 1))) })
	good, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	for name, bad := range map[string]string{
		"empty": "", "cut": string(good[:20]), "no format": `{"node":"` + fmt.Sprintf("%040x", 1) + `"}`, "newer": `{"format":3,"node":"x"}`,
		"short": `{"format":1,"node":"00"}`, "not hexadecimal": `{"format":1,"node":"zz` + fmt.Sprintf("%038x", 1) + `"}`,
		"more behind": string(good) + "x", "zeroes": string(make([]byte, 64)),
	} {
		if err := os.WriteFile(path, []byte(bad), 0o600); err != nil {
			t.Fatal(err)
		}
		refused(t, dir, name)
	}
	if err := os.Remove(path); err != nil {
		t.Fatal(err)
	}
	refused(t, dir, "missing")
	if err := os.WriteFile(path, good, 0o600); err != nil {
		t.Fatal(err)
	}
	synctest.Test(t, func(t *testing.T) { clustertest.Close(t, clustertest.Open(t, clustertest.Config(dir, 1))) })
}

func refused(t *testing.T, dir, why string) {
	t.Helper()
	if n, err := node.Open(clustertest.Config(dir, 1)); err == nil {
		t.Errorf("%s: the identity was accepted", why)
		n.Close()
	}
}
