// Package version identifies the running build.
package version

import (
	"cmp"
	"fmt"
	"runtime"
	"runtime/debug"
)

// Number is the version of this source tree. It is a constant, so that every way of building reports
// it. CHANGELOG.md and the Helm chart have the same number.
const Number = "1.11.0"

// commit is set by builds outside a repository: -ldflags "-X
// kahuna/internal/app/version.commit=...".
var commit string

// Build describes a build.
type Build struct {
	Version  string // Number
	Commit   string // empty if unknown
	Modified bool   // the tree had uncommitted changes
	Go       string
	Platform string
}

// Get returns the running build.
func Get() Build {
	info, ok := debug.ReadBuildInfo()
	if !ok {
		info = new(debug.BuildInfo)
	}
	return from(info, commit)
}

func from(info *debug.BuildInfo, commit string) Build {
	b := Build{Version: Number, Commit: commit, Go: runtime.Version(), Platform: runtime.GOOS + "/" + runtime.GOARCH}
	for _, s := range info.Settings {
		switch {
		case s.Key == "vcs.revision" && commit == "":
			b.Commit = s.Value
		case s.Key == "vcs.modified" && commit == "":
			b.Modified = s.Value == "true"
		}
	}
	return b
}

// Name identifies the build in one word: its version, and its abbreviated commit if that is known.
func (b Build) Name() string {
	if b.Commit == "" {
		return b.Version
	}
	return b.Version + "+" + b.Commit[:min(len(b.Commit), 12)]
}

// String formats the build on three lines.
func (b Build) String() string {
	commit := cmp.Or(b.Commit, "unknown")
	if b.Modified {
		commit += " with changes"
	}
	return fmt.Sprintf("kahuna %s\ncommit %s\n%s %s", b.Version, commit, b.Go, b.Platform)
}
