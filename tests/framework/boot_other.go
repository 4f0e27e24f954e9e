//go:build !linux

package framework

import (
	"errors"
	"os/exec"
)

func command(binary string, args []string, bootID string) (*exec.Cmd, error) {
	if bootID != "" {
		return nil, errors.New("a boot id of one's own needs Linux")
	}
	return exec.Command(binary, args...), nil
}
