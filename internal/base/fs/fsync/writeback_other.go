//go:build !linux

package fsync

import "os"

// WriteBack does nothing on this system.
func WriteBack(*os.File) error { return nil }
