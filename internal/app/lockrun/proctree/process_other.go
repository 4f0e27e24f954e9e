//go:build !linux

package proctree

import "syscall"

// Attributes optionally gives the command its own process group. On this platform the command does
// not die with its parent.
func Attributes(group, _ bool) *syscall.SysProcAttr { return &syscall.SysProcAttr{Setpgid: group} }

func (descendant) signal(syscall.Signal) error { return nil }

// tree is always empty, because this platform offers no process table. On a terminal only
// the command is stopped, and otherwise its process group.
type tree struct{}

func adoptOrphans() error           { return nil }
func newTree() tree                 { return tree{} }
func hasTable() bool                { return false }
func inTable(int) bool              { return false }
func isHelper(descendant) bool      { return false }
func CurrentMoment() Moment         { return Moment{} }
func awaitChild()                   {}
func lookUp(int) (descendant, bool) { return descendant{}, false }

func (tree) members(map[int]bool, func(descendant) bool) []descendant { return nil }

func subtree(int) ([]descendant, bool)       { return nil, false }
func descendantsOf(int) ([]descendant, bool) { return nil, false }
