package release

import (
	"context"
	"flag"
	"os/exec"
	"path/filepath"
	"testing"

	"kahuna/internal/base/testutil/longtest"
	"kahuna/tests/framework"
)

// previous is the release from which a rolling upgrade must work.
const previous = "1.10.0"

// commits has the commit of each release.
var commits = map[string]string{"1.0.0": "94260ee", "1.1.0": "41ea5dae", "1.2.0": "f9fa369b", "1.3.0": "b44f5e9f", "1.4.0": "167c9401", "1.5.0": "58690a9a", "1.6.0": "0f3db014", "1.7.0": "13ba4031", "1.8.0": "fc2b3c67", "1.9.0": "388f6f4b", "1.10.0": "59771fd7"}

var binaries = flag.String("binaries", "", "take the releases from this `directory`, as kahuna-1.2.0 and so on, instead of building them")

// built holds the binaries that releasedBinary has built, by release.
var built = map[string]string{}

// releasedBinary builds a release from the repository's history, once, in the temporary directory of
// the build under test. It skips the test during a recording, and builds only in the full suite.
func releasedBinary(t *testing.T, release string) string {
	if *record != "" {
		t.Skip("nothing to record")
	}
	if err := framework.NoteSources("../../.."); err != nil {
		t.Fatal(err)
	}
	if *binaries != "" {
		return filepath.Join(*binaries, "kahuna-"+release)
	}
	longtest.SkipUnlessFull(t)
	if built[release] != "" {
		return built[release]
	}
	commit := commits[release]
	if exec.Command("git", "cat-file", "-e", commit+"^{commit}").Run() != nil {
		t.Skipf("commit %s is not in this clone", commit)
	}
	dir := filepath.Join(filepath.Dir(binary), commit)
	if err := framework.Export(context.Background(), "../../..", commit, dir); err != nil {
		t.Fatal(err)
	}
	path, err := framework.Build(dir, dir)
	if err != nil {
		t.Fatal(err)
	}
	built[release] = path
	return path
}
