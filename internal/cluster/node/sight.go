package node

import (
	"encoding/binary"
	"slices"
	"sync"
	"time"

	"kahuna/internal/base/codec"
	"kahuna/internal/cluster/placement"
	"kahuna/internal/net/rpc"
	"kahuna/internal/op"
)

// version identifies a state of a node's status: a run of the process, and the number of changes in
// that run. The zero version precedes all others.
type version struct{ life, seq uint64 }

// peerStatus is the cached status of another node. It accepts responses in any order.
type sight struct {
	mu       sync.Mutex
	at       version
	figures  figures
	replicas map[uint32]seenReplica
}

type figures struct{ diskUsed, diskFree, opsPerSec uint64 }

// peerReplica is a cached replica report. It is immutable.
type seenReplica struct {
	placement.ReplicaReport
	since time.Duration // start of the load measurement, on the local monotonic clock
}

func newSight() *sight { return &sight{replicas: map[uint32]seenReplica{}} }

func (s *sight) version() version {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.at
}

// replica returns the report of a replica, or nil if the node has none.
func (s *sight) replica(id uint32) *placement.ReplicaReport {
	s.mu.Lock()
	defer s.mu.Unlock()
	if r, ok := s.replicas[id]; ok {
		return &r.ReplicaReport
	}
	return nil
}

// invalidate drops the report of a replica and makes the next poll request the full status.
func (s *sight) renew(id uint32) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.replicas, id)
	s.at = version{}
}

// report returns the cached status, with measurement periods extended to now.
func (s *sight) report(now time.Duration) placement.NodeReport {
	s.mu.Lock()
	defer s.mu.Unlock()
	r := placement.NodeReport{DiskUsed: int64(s.figures.diskUsed), DiskFree: int64(s.figures.diskFree), OpsPerSec: s.figures.opsPerSec,
		Replicas: make([]placement.ReplicaReport, 0, len(s.replicas))}
	for _, seen := range s.replicas {
		if seen.Measured > 0 {
			seen.Measured = max(1, now-seen.since)
		}
		r.Replicas = append(r.Replicas, seen.ReplicaReport)
	}
	return r
}

// The form of an answer: the version that it leads to, whether it is of everything, the figures, a table of node ids, what is new, and
// the replicas that are gone. Numbers are varints, texts and lists have their length in front.
const (
	lookWhole byte = 1 // beside the version

	saysLeads byte = 1
	saysLoad  byte = 2
	saysEmpty byte = 4
)

// appendReplica appends what is said of a replica. Members have their ids as addresses.
func appendReplica(b []byte, r *placement.ReplicaReport, place func(id string) uint64) []byte {
	flags := flag(r.Leads)*saysLeads | flag(r.Measured > 0)*saysLoad | flag(r.Empty)*saysEmpty
	b = append(binary.AppendUvarint(b, uint64(r.Range)), flags)
	b = binary.AppendUvarint(binary.AppendUvarint(b, r.Term), r.Applied)
	b = binary.AppendUvarint(b, uint64(len(r.Members)))
	for _, m := range r.Members {
		b = binary.AppendUvarint(b, place(m.ID)<<3|uint64(flag(m.Voter)|flag(m.CaughtUp)<<1|flag(m.Live)<<2))
	}
	if flags&saysLoad == 0 {
		return b
	}
	for _, v := range []uint64{uint64(r.Measured.Milliseconds()), r.Bytes, r.OpsPerSec, r.WritesPerSec} {
		b = binary.AppendUvarint(b, v)
	}
	return op.AppendPosition(op.AppendPosition(b, r.HalfLoad), r.HalfSize)
}

// lookReader reads an answer.
type lookReader struct {
	*codec.Decoder
	nodes []string
	wrong bool
}

// list tells whether the element i of a list of n is to be read: a length is not believed beyond what is there.
func (r *lookReader) list(i, n uint64) bool { return i < n && !r.Bad() && !r.wrong }

func (r *lookReader) replica(began time.Duration) (seen seenReplica) {
	seen.Range = r.Uint32()
	flags := r.Uint()
	seen.Leads, seen.Empty = byte(flags)&saysLeads != 0, byte(flags)&saysEmpty != 0
	seen.Term, seen.Applied = r.Uint(), r.Uint()
	for i, n := uint64(0), r.Uint(); r.list(i, n); i++ {
		m := r.Uint()
		if m>>3 >= uint64(len(r.nodes)) {
			r.wrong = true
			return seen
		}
		id := r.nodes[m>>3]
		seen.Members = append(seen.Members, placement.Member{ID: id, Addr: id, Voter: m&1 != 0, CaughtUp: m&2 != 0, Live: m&4 != 0})
	}
	if byte(flags)&saysLoad != 0 {
		seen.Measured = max(1, time.Duration(r.Uint())*time.Millisecond)
		seen.since = began - seen.Measured
		seen.Bytes, seen.OpsPerSec, seen.WritesPerSec = r.Uint(), r.Uint(), r.Uint()
		seen.HalfLoad, seen.HalfSize = op.ReadPosition(r.Decoder), op.ReadPosition(r.Decoder)
	}
	return seen
}

// apply merges the response to a poll that began at the given time. It ignores a stale response.
func (s *sight) learn(answer []byte, began time.Duration) error {
	r := lookReader{Decoder: codec.NewDecoder(slices.Clone(answer))}
	at, whole := version{r.Uint(), r.Uint()}, r.Uint() == uint64(lookWhole)
	from := r.Uint()
	f := figures{r.Uint(), r.Uint(), r.Uint()}
	for i, n := uint64(0), r.Uint(); r.list(i, n); i++ {
		r.nodes = append(r.nodes, r.Text())
	}
	var news []seenReplica
	for i, n := uint64(0), r.Uint(); r.list(i, n); i++ {
		news = append(news, r.replica(began))
	}
	var gone []uint32
	for i, n := uint64(0), r.Uint(); r.list(i, n); i++ {
		gone = append(gone, r.Uint32())
	}
	if r.wrong || r.End() != nil {
		return rpc.ErrBadResponse
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case whole:
		clear(s.replicas)
	case at.life != s.at.life || from > s.at.seq || at.seq < s.at.seq:
		return nil // The response does not continue the cached version. The next poll catches up.
	}
	s.at, s.figures = at, f
	for _, seen := range news {
		s.replicas[seen.Range] = seen
	}
	for _, id := range gone {
		delete(s.replicas, id)
	}
	return nil
}

func flag(set bool) byte {
	if set {
		return 1
	}
	return 0
}
