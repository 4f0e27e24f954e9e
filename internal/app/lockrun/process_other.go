//go:build !linux

package lockrun

import "syscall"

// attributes optionally gives the command its own process group. On this platform the command does
// not die with its parent.
func attributes(group, _ bool) *syscall.SysProcAttr { return &syscall.SysProcAttr{Setpgid: group} }

// descendant is a placeholder, because this platform offers no process table. On a terminal only
// the command is stopped, and otherwise its process group.
type descendant struct{ pid, group int }

func (descendant) signal(syscall.Signal) error { return nil }

type tree struct{}

func adoptOrphans() error                      { return nil }
func newTree() tree                            { return tree{} }
func (tree) members(map[int]bool) []descendant { return nil }

// foreground cannot be determined on this platform.
func foreground() bool { return true }
