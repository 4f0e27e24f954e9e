//go:build !linux

package framework

import "errors"

// HoldBack returns errors.ErrUnsupported.
func (c *Cluster) HoldBack(from, to int) error { return errors.ErrUnsupported }

// Deliver returns errors.ErrUnsupported.
func (c *Cluster) Deliver(from, to int) (bytes int, err error) { return 0, errors.ErrUnsupported }
