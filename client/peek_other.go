//go:build !unix

package client

import "net"

// readable returns false, because this system offers no check that does not block.
func readable(net.Conn) bool { return false }
