package lockrun

import (
	"os"
	"os/exec"
)

// executable returns a path of this program. That in /proc stays valid if an upgrade replaces the file.
func executable() (string, error) {
	if path, err := exec.LookPath("/proc/self/exe"); err == nil {
		return path, nil
	}
	return exec.LookPath(os.Args[0])
}

// setName sets the name of this process in the process list, if it can.
func setName(name string) { os.WriteFile("/proc/self/comm", []byte(name), 0) }
