//go:build !linux

package system

import "time"

func exactCPU(int) (time.Duration, bool) { return 0, false }
