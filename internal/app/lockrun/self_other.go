//go:build !linux

package lockrun

import "os"

func executable() (string, error) { return os.Executable() }
func setName(string)              {}
