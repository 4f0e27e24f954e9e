package transport

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"slices"
	"strings"
)

// Resolve returns one address for each node that addr stands for, grouped by IP version. A host
// name with several IP addresses yields addresses of the form NAME/IP:PORT, for which a Network
// dials the IP address and verifies the certificate against the name.
func Resolve(ctx context.Context, addr string) ([][]string, error) {
	host, port, err := net.SplitHostPort(addr)
	if err != nil {
		return nil, err
	}
	ips, err := net.DefaultResolver.LookupNetIP(ctx, "ip", host)
	if err != nil {
		return nil, err
	}
	return pin(host, port, ips), nil
}

func pin(host, port string, ips []netip.Addr) [][]string {
	var v4, v6 []string
	slices.SortFunc(ips, netip.Addr.Compare)
	for _, ip := range slices.Compact(ips) {
		family := &v6
		if ip = ip.Unmap(); ip.Is4() {
			family = &v4
		}
		*family = append(*family, host+"/"+net.JoinHostPort(ip.String(), port))
	}
	if len(v4)+len(v6) == 1 {
		return [][]string{{net.JoinHostPort(host, port)}}
	}
	return slices.DeleteFunc([][]string{v4, v6}, func(family []string) bool { return family == nil })
}

// splitPinned returns the address to dial for addr, and the host that its certificate must match.
func splitPinned(addr string) (dial, host string) {
	if host, dial, pinned := strings.Cut(addr, "/"); pinned {
		return dial, host
	}
	host, _, _ = net.SplitHostPort(addr)
	return addr, host
}

// errOwnConnection marks a connection from this node to itself, which is normal if all nodes have
// the same join list.
var errOwnConnection = errors.New("the address leads to the dialing node itself")

// IsSelf reports whether a call failed because its address leads to the calling node.
func IsSelf(err error) bool {
	return err != nil && strings.HasSuffix(err.Error(), errOwnConnection.Error())
}
