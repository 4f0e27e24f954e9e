package transport

import (
	"net"
	"slices"
	"strings"
	"sync/atomic"
)

// Counters holds totals since New. A peer's counters start when the peer becomes known.
type Counters struct {
	BytesIn, BytesOut uint64 // on authenticated connections
	Writes            uint64 // writes, each of one or more frames
	Calls             uint64 // outgoing calls
	Handled           uint64 // incoming calls
	StreamsOut        uint64
	StreamsIn         uint64
	Errors            uint64 // failed calls and streams, excluding handler errors
	Busy              uint64 // incoming requests rejected by a limit
	Dials             uint64 // connection attempts
}

// PeerStats holds the counters of one address.
type PeerStats struct {
	Addr      string
	NodeID    string // from the last handshake, or empty
	Connected bool   // in either direction
	Counters
}

// Stats holds the counters of a Network.
type Stats struct {
	Connections     int    // in both directions, including handshakes
	Unauthenticated int    // incoming connections in their handshake
	Refused         uint64 // incoming connections that were rejected or failed the handshake
	Peers           []PeerStats
}

type counters struct {
	bytesIn, bytesOut, writes, calls, handled, streamsOut, streamsIn, errors, busy, dials atomic.Uint64
}

func (c *counters) read() Counters {
	return Counters{
		BytesIn: c.bytesIn.Load(), BytesOut: c.bytesOut.Load(), Writes: c.writes.Load(), Calls: c.calls.Load(),
		Handled: c.handled.Load(), StreamsOut: c.streamsOut.Load(), StreamsIn: c.streamsIn.Load(),
		Errors: c.errors.Load(), Busy: c.busy.Load(), Dials: c.dials.Load(),
	}
}

// Stats returns the counters, with the peers ordered by address.
func (n *Network) Stats() Stats {
	n.mu.Lock()
	s := Stats{Connections: len(n.conns), Unauthenticated: n.unauthenticated, Refused: n.refused.Load()}
	peers := make([]*peer, 0, len(n.peers))
	for _, p := range n.peers {
		peers = append(peers, p)
	}
	n.mu.Unlock()
	for _, p := range peers {
		s.Peers = append(s.Peers, p.stats())
	}
	slices.SortFunc(s.Peers, func(a, b PeerStats) int { return strings.Compare(a.Addr, b.Addr) })
	return s
}

// countedConn counts the bytes of a connection.
type countedConn struct {
	net.Conn
	c *counters
}

func (c countedConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	c.c.bytesIn.Add(uint64(n))
	return n, err
}

func (c countedConn) Write(p []byte) (int, error) {
	n, err := c.Conn.Write(p)
	c.c.bytesOut.Add(uint64(n))
	return n, err
}
