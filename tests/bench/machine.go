package main

import (
	"os"
	"runtime"
	"strings"
	"time"

	"kahuna/tests/bench/report"
)

// thisMachine describes the machine. Unavailable fields are "unknown".
func thisMachine() report.Machine {
	return report.Machine{
		OS: runtime.GOOS + "/" + runtime.GOARCH, CPUs: runtime.NumCPU(), Go: runtime.Version(),
		Kernel: firstLine("/proc/sys/kernel/osrelease", ""), CPU: firstLine("/proc/cpuinfo", "model name"),
		Began: time.Now().UTC().Format(time.RFC3339),
	}
}

// firstLine returns the first line of a file or, given a prefix, the text after the colon in the
// first line with that prefix.
func firstLine(path, prefix string) string {
	b, err := os.ReadFile(path)
	if err != nil {
		return "unknown"
	}
	for line := range strings.Lines(string(b)) {
		if rest, ok := strings.CutPrefix(line, prefix); ok {
			if _, value, ok := strings.Cut(rest, ":"); ok && prefix != "" {
				rest = value
			}
			return strings.TrimSpace(rest)
		}
	}
	return "unknown"
}
