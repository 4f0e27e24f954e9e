package release

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"kahuna/tests/framework"
)

// TestRecordedStampsRevealOutdatedLog checks that the current build reads the stamps of a release. A node
// accepts a directory without stamps, so TestStoredData would also pass if the build ignored them.
func TestRecordedStampsRevealOutdatedLog(t *testing.T) {
	if *record != "" {
		t.Skip("nothing to record")
	}
	if err := depend(); err != nil {
		t.Fatal(err)
	}
	for _, release := range releases[slices.Index(releases, "1.8.0"):] {
		t.Run(release, func(t *testing.T) {
			// The stopped directory is the killed one after another run. Only the stamp is
			// replaced, because the node could also recognize an outdated log by its entries.
			killed := unpack(t, "testdata/"+release+"/killed.tgz")
			stopped := unpack(t, "testdata/"+release+"/stopped.tgz")
			if err := os.Rename(filepath.Join(killed, "log", "stamp"), filepath.Join(stopped, "log", "stamp")); err != nil {
				t.Fatal(err)
			}
			s, err := framework.Start(framework.ServerConfig{Binary: binary, Dir: stopped, Args: longevity})
			if err == nil {
				s.Kill()
				t.Fatal("the node started with the log stamp of an earlier run")
			}
			const want = "an outdated copy"
			var exit *framework.ExitError
			if !errors.As(err, &exit) || !strings.Contains(exit.Message(), want) {
				t.Errorf("got the error %v, want an exit with %q", err, want)
			}
		})
	}
}
