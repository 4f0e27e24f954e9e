package release

import (
	"os"
	"path/filepath"
	"testing"

	"kahuna/internal/app/version"
	"kahuna/tests/framework/docrun"
)

// TestUpgradeProcedure runs the documented upgrade on a cluster of the release.
func TestUpgradeProcedure(t *testing.T) {
	steps := docrun.Blocks(t, "../../../docs/operations/upgrade.md", "Upgrade a cluster", 2)
	old, nodes := releasedBinary(t, previous), newMembers(t, 3)
	for _, m := range nodes {
		m.run(old)
	}
	nodes[0].await("placement:complete", "INFO", "cluster")
	nodes[0].await("OK", "SET", "written-by", "the release")
	for _, m := range nodes {
		sh := docrun.NewShell(t, binary)
		installed, settings := filepath.Join(sh.Dir, "installed"), filepath.Join(sh.Dir, "kahuna.toml")
		if err := os.WriteFile(settings, []byte(`listen = "`+m.client+`"`), 0o600); err != nil {
			t.Fatal(err)
		}
		sh.Replace = []string{
			"sudo dpkg -i --force-confold kahuna_" + version.Number + `_"$(dpkg --print-architecture)".deb`, "install " + binary + " " + installed,
			"sudo -u kahuna ", "", "sudo systemctl restart kahuna", "",
			"/etc/kahuna/kahuna.toml", settings, "sudo kahuna", "kahuna", "--wait", "--wait --interval 300ms",
		}
		sh.Run(steps[0])
		// The last step checks the release's number, which this build shares until the next release begins.
		if version.Number != previous {
			if out, err := sh.Try(steps[1]); err == nil {
				t.Errorf("the last step succeeds while the old release runs: %s", out)
			}
		}
		m.spawn(installed)
		sh.Run(steps[1])
		m.await("the release", "GET", "written-by")
	}
	for _, m := range nodes {
		m.await("cluster_version:11", "INFO", "cluster")
	}
}
