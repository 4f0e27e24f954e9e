//go:build !linux || race

package socket

import "syscall"

// Only Linux has stable system call numbers, and the race detector must see reads and writes.

func read(fd uintptr, b []byte) (int, error)  { return syscall.Read(int(fd), b) }
func write(fd uintptr, b []byte) (int, error) { return syscall.Write(int(fd), b) }
