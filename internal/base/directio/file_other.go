//go:build !linux

package directio

import (
	"errors"
	"os"
)

func setDirect(*os.File, bool) error { return errors.ErrUnsupported }

func openDurable(string) (*os.File, error) { return nil, errors.ErrUnsupported }
