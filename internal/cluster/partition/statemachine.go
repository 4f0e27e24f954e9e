package partition

import (
	"io"
	"sync/atomic"

	"kahuna/internal/state/fsm"
	"kahuna/raftgroup"
)

// stateMachine adapts an fsm.Machine to raftgroup.
type stateMachine struct {
	*fsm.Machine
	inDoubt *inDoubtTracker
	members members
	// committed is called for each entry before it is applied.
	committed func(data []byte)
	cfg       *Config
	stats     *counters
	// spools is set while snapshots go to the spool file because streaming ingestion has failed.
	spools atomic.Bool
}

// members caches the group's configuration as of the last entry, in the form that fsm uses.
type members struct {
	peers []raftgroup.Peer // the slice from which all was built
	all   []fsm.Member
	self  bool // this node is a member
}

// update refreshes the cache. Consecutive entries almost always share the same slice.
func (m *members) update(node string, peers []raftgroup.Peer) {
	if len(peers) == len(m.peers) && (len(peers) == 0 || &peers[0] == &m.peers[0]) {
		return
	}
	*m = members{peers: peers}
	for _, p := range peers {
		m.all = append(m.all, fsm.Member{ID: p.ID, Voter: p.Voter})
		m.self = m.self || p.ID == node
	}
}

// Apply applies committed entries. The result of each is a []op.Result.
func (m *stateMachine) Apply(entries []raftgroup.Entry) ([]any, error) {
	batch := make([]fsm.LogEntry, len(entries))
	for i, e := range entries {
		m.committed(e.Data)
		m.members.update(m.cfg.Node, e.Members)
		batch[i] = fsm.LogEntry{Index: e.Index, Term: e.Term, Data: e.Data, Members: m.members.all, Member: m.members.self}
	}
	began := m.cfg.Clock.Mono()
	results, err := m.Machine.Apply(batch)
	m.stats.applying.Add(int64(m.cfg.Clock.Mono() - began))
	if err != nil {
		return nil, err
	}
	out := make([]any, len(results))
	for i := range results {
		out[i] = results[i]
		if results[i] != nil {
			m.inDoubt.applied(fsm.IDOf(entries[i].Data), results[i])
		}
	}
	return out, nil
}

// Durable makes all applied entries durable and returns the applied index.
func (m *stateMachine) Durable() (uint64, error) {
	var index uint64
	err := m.cfg.Store.Checkpoint(func() { index = m.Applied() })
	return index, err
}

// Restore replaces the partition's state with a snapshot stream.
func (m *stateMachine) Restore(r io.Reader, _ uint64) error {
	s, r, err := fsm.PeekHeader(r)
	if err != nil {
		return err
	}
	if err := m.cfg.Host.PrepareSnapshot(&s); err != nil {
		return err
	}
	if err := m.Machine.Restore(r); err != nil {
		return err
	}
	m.cfg.Observer.SnapshotApplied(m.cfg.ID)
	return nil
}

// ingest streams a snapshot into the store as it arrives. It stops if the disk is nearly full.
// After a failure, snapshots go to the spool file, which may use part of the reserve and does not
// stall the sender as a busy store can.
func (m *stateMachine) ingest(stream io.Reader, spool io.Writer) error {
	if m.spools.Load() {
		_, err := io.Copy(spool, stream)
		return err
	}
	stream = checkedReader{stream, m.cfg.Host.CheckDiskSpace}
	err := m.Machine.Ingest(stream, spool)
	m.spools.Store(err != nil)
	return err
}

// checkedReader reads until check fails.
type checkedReader struct {
	src   io.Reader
	check func() error
}

func (r checkedReader) Read(b []byte) (int, error) {
	if err := r.check(); err != nil {
		return 0, err
	}
	return r.src.Read(b)
}

// admit refuses a received snapshot that lacks records, and asks the host whether it may be applied.
func (m *stateMachine) admit(stream io.Reader) error {
	s, err := fsm.CheckSnapshot(stream)
	if err != nil {
		return err
	}
	return m.cfg.Host.AdmitSnapshot(m.cfg.ID, &s)
}
