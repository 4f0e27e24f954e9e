package node

import (
	"encoding/binary"
	"slices"
	"sync"
	"time"

	"kahuna/internal/cluster/partition"
	"kahuna/internal/cluster/placement"
	"kahuna/internal/state/fsm"
)

// refreshInterval is how long the local status is cached, because many nodes may poll it.
const refreshInterval = lookInterval / 2

// localStatus is this node's status. Each change has a sequence number.
type ownReports struct {
	life uint64 // unique to this run of the process

	mu       sync.Mutex
	fresh    time.Duration // time of the last refresh, on the monotonic clock; 0 before the first
	seq      uint64
	figures  figures
	replicas map[uint32]*noted
}

type noted struct {
	placement.ReplicaReport
	since time.Duration // start of the load measurement
	seq   uint64        // sequence number of the last change
	gone  bool
}

// Refresh updates the local status if force is set or the status is older than refreshInterval.
func (n *Node) refresh(asked bool) {
	now := n.cfg.Clock.Mono()
	o := &n.own
	o.mu.Lock()
	defer o.mu.Unlock()
	if !asked && o.fresh > 0 && now < o.fresh+refreshInterval {
		return
	}
	if o.fresh = max(now, 1); o.replicas == nil {
		o.replicas = map[uint32]*noted{}
	}
	limits := n.limits()
	there := n.replicas.all()
	o.figures = n.diskFigures()
	for _, r := range there {
		o.note(n.reportOf(r, now, limits.SplitLoad, limits.SplitAfter), now)
	}
	for id, old := range o.replicas {
		if there[id] == nil && !old.gone {
			o.seq++
			old.gone, old.seq = true, o.seq
		}
	}
}

// diskStats returns the disk usage. A disk that refuses writes is reported as full.
func (n *Node) diskFigures() (f figures) {
	if free, measured := n.disk.Free(); measured {
		f.diskUsed, f.diskFree = max(1, n.used.Load()), free
	}
	if n.disk.Low() {
		f.diskFree = 0
	}
	return f
}

func (n *Node) reportOf(r *partition.Replica, now time.Duration, much uint64, lasting time.Duration) placement.ReplicaReport {
	status := r.Group().Status()
	one := placement.ReplicaReport{Range: r.ID(), Leads: r.Leads(), Term: status.Term, Applied: status.Applied, Members: n.membersOf(r, &status),
		Empty: !r.Machine().Filled()}
	if one.Empty {
		// The leader truncates its log up to this index, which forces a snapshot even if the range
		// never changed.
		one.Applied = max(1, one.Applied)
	}
	load := r.Measure(now, max(1, much), lasting)
	state := r.Machine().State()
	size, known := n.sizeOf(r.ID(), &state)
	if !one.Leads || !known || load.Measured == 0 {
		return one
	}
	one.Measured, one.OpsPerSec, one.WritesPerSec, one.HalfLoad = load.Measured, uint64(load.OpsPerSec), uint64(load.WritesPerSec), load.HalfLoad
	one.Bytes, one.HalfSize = uint64(size.bytes), size.half
	return one
}

// update records a replica's report, unless it is too similar to the last one to affect planning.
func (o *ownReports) note(r placement.ReplicaReport, now time.Duration) {
	o.figures.opsPerSec += r.OpsPerSec
	since := now - r.Measured
	old := o.replicas[r.Range]
	if old != nil && !old.gone && alike(&old.ReplicaReport, &r) && (r.Measured == 0 || near(uint64(old.since), uint64(since), uint64(time.Second))) {
		return
	}
	o.seq++
	o.replicas[r.Range] = &noted{ReplicaReport: r, since: since, seq: o.seq}
}

func alike(a, b *placement.ReplicaReport) bool {
	return a.Leads == b.Leads && a.Empty == b.Empty && a.Term == b.Term && a.Applied == b.Applied && (a.Measured > 0) == (b.Measured > 0) &&
		near(a.Bytes, b.Bytes, 1<<20) && near(a.OpsPerSec, b.OpsPerSec, 10) && near(a.WritesPerSec, b.WritesPerSec, 10) &&
		fsm.Compare(a.HalfLoad, b.HalfLoad) == 0 && fsm.Compare(a.HalfSize, b.HalfSize) == 0 && slices.Equal(a.Members, b.Members)
}

// near reports whether a and b differ by at most an eighth or by at most amount.
func near(a, b, amount uint64) bool {
	off := max(a, b) - min(a, b)
	return off <= max(a, b)/8 || off <= amount
}

// since returns the changes after known, or the full status if known is from another run.
func (o *ownReports) since(known version, now time.Duration) []byte {
	o.mu.Lock()
	defer o.mu.Unlock()
	whole := byte(0)
	if known.life != o.life || known.seq > o.seq {
		known, whole = version{}, lookWhole
	}
	var nodes []string
	places := map[string]uint64{}
	place := func(id string) uint64 {
		at, found := places[id]
		if !found {
			at = uint64(len(nodes))
			places[id] = at
			nodes = append(nodes, id)
		}
		return at
	}
	var news, gone []byte
	newsCount, goneCount := 0, 0
	for id, r := range o.replicas {
		switch {
		case r.seq <= known.seq && whole == 0:
		case r.gone:
			gone = binary.AppendUvarint(gone, uint64(id))
			goneCount++
		default:
			said := r.ReplicaReport
			if said.Measured > 0 {
				said.Measured = max(time.Millisecond, now-r.since)
			}
			news = appendReplica(news, &said, place)
			newsCount++
		}
	}
	var b []byte
	for _, v := range []uint64{o.life, o.seq, uint64(whole), known.seq, o.figures.diskUsed, o.figures.diskFree, o.figures.opsPerSec, uint64(len(nodes))} {
		b = binary.AppendUvarint(b, v)
	}
	for _, id := range nodes {
		b = append(binary.AppendUvarint(b, uint64(len(id))), id...)
	}
	b = append(binary.AppendUvarint(b, uint64(newsCount)), news...)
	return append(binary.AppendUvarint(b, uint64(goneCount)), gone...)
}

func (o *ownReports) report(now time.Duration) placement.NodeReport {
	o.mu.Lock()
	defer o.mu.Unlock()
	r := placement.NodeReport{DiskUsed: int64(o.figures.diskUsed), DiskFree: int64(o.figures.diskFree), OpsPerSec: o.figures.opsPerSec}
	for _, noted := range o.replicas {
		if noted.gone {
			continue
		}
		said := noted.ReplicaReport
		if said.Measured > 0 {
			said.Measured = max(1, now-noted.since)
		}
		r.Replicas = append(r.Replicas, said)
	}
	return r
}
