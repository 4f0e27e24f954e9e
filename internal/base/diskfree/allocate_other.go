//go:build !linux

package diskfree

import "os"

// Allocate does nothing: only Linux has the means.
func Allocate(*os.File, int64, int64) error { return nil }
