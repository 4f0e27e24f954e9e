//go:build !linux

package storage

import "os"

func allocate(*os.File, int64) error { return nil }
