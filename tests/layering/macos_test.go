package layering

import (
	"os"
	"testing"

	"golang.org/x/tools/go/packages"

	"kahuna/internal/base/testutil/longtest"
)

// Linux-only code must be in Linux-only files. Type checking takes a tenth of the time of a
// cross-compilation.
func TestTheProgramCompilesForMacOS(t *testing.T) {
	longtest.SkipIfShort(t)
	longtest.SkipIfQuick(t)
	all, err := packages.Load(&packages.Config{
		Mode: packages.NeedName | packages.NeedImports | packages.NeedDeps | packages.NeedSyntax | packages.NeedTypes,
		Env:  append(os.Environ(), "GOOS=darwin", "GOARCH=arm64", "CGO_ENABLED=0"),
	}, "kahuna")
	if err != nil || len(all) != 1 {
		t.Fatalf("%d programs were found: %v", len(all), err)
	}
	for p := range packages.Postorder(all) {
		for _, err := range p.Errors {
			t.Error(err)
		}
	}
}
