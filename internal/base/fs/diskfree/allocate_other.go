//go:build !linux

package diskfree

import "os"

// Allocate does nothing on this platform.
func Allocate(*os.File, int64, int64) error { return nil }
