package auth

import (
	"net"
	"net/netip"
)

// errDenied is how protected mode answers. It begins as Redis's text does, and says what to do here.
const errDenied = "DENIED Redis is running in protected mode because protected mode is enabled and no password is set for the default user. " +
	"In this mode connections are only accepted from the loopback interface. To connect from other hosts, do one of the following: " +
	"1) Set requirepass, or run ACL SETUSER default resetpass '>password' on the server's host. " +
	"2) Create users with ACL SETUSER and disable the default user. " +
	"3) Set protected-mode = false, if only trusted clients can reach the server."

// errNoUsers is for a node that joins. Clients know LOADING, and try again.
const errNoUsers = "LOADING this node has not joined a cluster yet; see /readyz on the admin port"

// Refusal is what a client from an address is told instead of being served; empty: it is served. While the default user needs no
// password, protected mode lets in only clients of the same machine.
func (s *Service) Refusal(remote string) string {
	if !s.knowsUsers() {
		return errNoUsers
	}
	if !s.Protected.Load() || !s.Users.Default().User().Open() || isLocal(remote) {
		return ""
	}
	return errDenied
}

// knowsUsers tells whether this node has the users of its cluster. Once it has them it keeps them.
func (s *Service) knowsUsers() bool {
	if s.opts.Member == nil || s.loaded.Load() {
		return true
	}
	if !s.opts.Member() || s.Load() != nil {
		return false
	}
	s.loaded.Store(true)
	return true
}

// local tells whether an address is one of this machine. What is no IP address is a socket of it, or a test's.
func isLocal(remote string) bool {
	host, _, err := net.SplitHostPort(remote)
	if err != nil {
		host = remote
	}
	ip, err := netip.ParseAddr(host) // unlike net.ParseIP it knows zones: fe80::1%eth0
	return err != nil || ip.IsLoopback()
}
