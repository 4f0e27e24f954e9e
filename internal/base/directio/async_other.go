//go:build !linux

package directio

import (
	"errors"
	"os"
)

type async struct{}

func (async) missing() bool                       { return true }
func (async) submit(*os.File, []byte, int64) bool { return false }
func (async) await() (int, error)                 { return 0, errors.ErrUnsupported }
func (async) close()                              {}
