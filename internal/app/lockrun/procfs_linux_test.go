package lockrun

import (
	"fmt"
	"os"
	"strconv"
	"strings"
)

// statusField returns the first word of a field of /proc/PID/status, or "" if the process does not exist.
func statusField(pid int, name string) string {
	status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid)) // empty on error
	for line := range strings.Lines(string(status)) {
		if words := strings.Fields(line); len(words) > 1 && words[0] == name+":" {
			return words[1]
		}
	}
	return ""
}

// state returns the letter for the state of a process, or "" if it does not exist.
func state(pid int) string { return statusField(pid, "State") }

// parentOf returns the PID of a process's parent.
func parentOf(pid int) (int, error) { return strconv.Atoi(statusField(pid, "PPid")) }

// childrenOf returns the PIDs of a process's children.
func childrenOf(parent int) (children []int) {
	entries, _ := os.ReadDir("/proc") // empty on error
	for _, entry := range entries {
		pid, err := strconv.Atoi(entry.Name())
		if err == nil && statusField(pid, "PPid") == strconv.Itoa(parent) {
			children = append(children, pid)
		}
	}
	return children
}
