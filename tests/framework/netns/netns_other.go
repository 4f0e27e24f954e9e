//go:build !linux

// Package netns connects processes through network namespaces. It is implemented only on Linux.
package netns

import (
	"errors"
	"os/exec"
)

// ErrNone means that the machine cannot create the network.
var ErrNone = errors.New("no network namespaces")

// Net is a network.
type Net struct{}

// Way is one direction of the link between two nodes.
type Link struct{ From, To int }

func New(int) (*Net, error)                           { return nil, ErrNone }
func (*Net) Space(int) string                         { return "" }
func (*Net) IP(int) string                            { return "" }
func (*Net) Command(int, string, ...string) *exec.Cmd { return nil }
func (*Net) Cut([]Link, int) error                    { return ErrNone }
func (*Net) Heal() error                              { return ErrNone }
func (*Net) Dropped() int                             { return 0 }
func (*Net) SetDistance(int) error                    { return ErrNone }
func (*Net) Slow(int, int) error                      { return ErrNone }
func (*Net) Throttle(int, int) error                  { return ErrNone }
func (*Net) Unshape(int)                              {}
func (*Net) Close()                                   {}
