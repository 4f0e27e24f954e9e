package auth

import (
	"net"
	"net/netip"
)

// errDenied is the reply in protected mode. It begins like the one of Redis.
const errDenied = "DENIED Redis is running in protected mode because protected mode is enabled " +
	"and no password is set for the default user. " +
	"In this mode connections are only accepted from the loopback interface. To connect from other hosts, do one of the following: " +
	"1) Set requirepass (KAHUNA_REQUIREPASS), or run ACL SETUSER default resetpass '>password' on the server's host. " +
	"2) Create users with ACL SETUSER and disable the default user. " +
	"3) Set protected-mode = false (KAHUNA_PROTECTED_MODE=false), if only trusted clients can reach the server."

// errNoUsers is the reply of a node that is still joining. Clients retry after LOADING.
const errNoUsers = "LOADING this node has not joined a cluster yet; see /readyz on the admin port"

// Refusal returns the error with which to refuse a connection from remote, or "" to accept it. In
// protected mode, only local clients are accepted while the default user has no password.
func (s *Service) Refusal(remote string) string {
	if !s.KnowsUsers() {
		return errNoUsers
	}
	if err := s.CheckPassword(); err != nil {
		return "DENIED " + err.Error()
	}
	if !s.Protected.Load() || !s.Users.Default().User().Open() || isLocal(remote) {
		return ""
	}
	return errDenied
}

// KnowsUsers reports whether this node has loaded its cluster's users. Once true, it stays true.
func (s *Service) KnowsUsers() bool {
	if s.opts.Member == nil || s.loaded.Load() {
		return true
	}
	if !s.opts.Member() || s.Load() != nil {
		return false
	}
	s.loaded.Store(true)
	return true
}

// isLocal reports whether remote is a loopback address. An address that is not an IP address, such
// as a Unix socket, counts as local.
func isLocal(remote string) bool {
	host, _, err := net.SplitHostPort(remote)
	if err != nil {
		host = remote
	}
	ip, err := netip.ParseAddr(host) // unlike net.ParseIP, it accepts zones (fe80::1%eth0)
	return err != nil || ip.IsLoopback()
}
