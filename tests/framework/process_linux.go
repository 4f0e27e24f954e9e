package framework

import "syscall"

// processAttr shields a child from the terminal's Ctrl-C, so that its parent can stop it in order,
// and makes the kernel kill the child if the parent dies.
func processAttr(ownMounts bool) *syscall.SysProcAttr {
	attr := &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
	if ownMounts {
		attr.Unshareflags = syscall.CLONE_NEWNS
	}
	return attr
}
