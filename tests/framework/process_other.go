//go:build !linux

package framework

import "syscall"

func processAttr(bool) *syscall.SysProcAttr { return nil }
