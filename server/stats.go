package server

import (
	"sync/atomic"
	"time"

	"kahuna/internal/base/memory"
)

// Stats holds the server's counters. All but Connections and InputBytes are totals since the start.
type Stats struct {
	Connections      int64 // currently open connections
	ConnectionsTotal int64 // accepted connections
	Rejected         int64 // connections rejected by MaxClients or Refuse
	AcceptErrors     int64
	Commands         int64
	Batches          int64
	Refused          int64 // commands discarded for their size
	ProtocolErrors   int64 // connections closed for this reason
	Panics           int64 // connections closed for this reason
	SlowClients      int64 // connections closed because the client did not read its replies
	TimedOut         int64 // connections closed by the idle, frame or authentication timeout
	BytesIn          int64
	BytesOut         int64
	InputBytes       int64 // the current size of all input buffers
	Memory           memory.PoolStats
}

type counters struct {
	accepted, rejected, acceptErrors, commands, batches, refused     atomic.Int64
	protocolErrors, panics, slowClients, timedOut, bytesIn, bytesOut atomic.Int64

	lastRejection atomic.Pointer[time.Time] // because of MaxClients
}

// byteCounters count the traffic of a connection.
type byteCounters struct{ in, out byteCounter }

type byteCounter struct {
	own     atomic.Int64
	session atomic.Pointer[atomic.Int64] // see ConnInfo.CountBytes
}

func (b *byteCounters) set(in, out *atomic.Int64) {
	b.in.session.Store(in)
	b.out.session.Store(out)
}

func (b *byteCounters) read() (in, out int64) { return b.in.own.Load(), b.out.own.Load() }

// countBytes adds n to a counter of the server and to that of a session, if it has one.
func countBytes(total *atomic.Int64, conn *byteCounter, n int) {
	total.Add(int64(n))
	conn.own.Add(int64(n))
	if counter := conn.session.Load(); counter != nil {
		counter.Add(int64(n))
	}
}

// Stats returns a snapshot of the counters.
func (s *Server) Stats() Stats {
	c := &s.count
	s.mu.Lock()
	reserved := int64(len(s.reserved))
	s.mu.Unlock()
	return Stats{
		Connections:      s.open.Load() + reserved,
		ConnectionsTotal: c.accepted.Load(),
		Rejected:         c.rejected.Load(),
		AcceptErrors:     c.acceptErrors.Load(),
		Commands:         c.commands.Load(),
		Batches:          c.batches.Load(),
		Refused:          c.refused.Load(),
		ProtocolErrors:   c.protocolErrors.Load(),
		Panics:           c.panics.Load(),
		SlowClients:      c.slowClients.Load(),
		TimedOut:         c.timedOut.Load(),
		BytesIn:          c.bytesIn.Load(),
		BytesOut:         c.bytesOut.Load(),
		InputBytes:       s.input.used.Load(),
		Memory:           s.cfg.Memory.Stats(),
	}
}

// addBatch counts a batch and its commands.
func (c *counters) addBatch(cmds []Command) {
	c.batches.Add(1)
	c.commands.Add(int64(len(cmds)))
	for i := range cmds {
		if cmds[i].Refused != "" {
			c.refused.Add(1)
		}
	}
}
