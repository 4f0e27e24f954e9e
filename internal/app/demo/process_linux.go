package demo

import "syscall"

// ownGroup starts a node in its own process group, so that Ctrl-C reaches only the demo, which
// stops the nodes in order. If the demo is killed, the kernel stops them.
func ownGroup() *syscall.SysProcAttr {
	return &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGTERM}
}
