package raftgroup

import (
	"fmt"
	"sync/atomic"

	"github.com/hashicorp/raft"
)

// groupLog is the log store that Raft uses. It wraps the group's LogStore to observe configuration
// entries, and adds the leader's unstable log. Terms and votes pass through voteStore.
type groupLog struct {
	raft.LogStore
	voters    *voters
	appending func(index uint64, data []byte) // may be nil
	stored    func(data []byte)               // may be nil
	admit     func(bytes int) error           // HostConfig.AdmitEntries; may be nil
	unstable  unstableLog
	backlog   applyBacklog
	// received is the highest index that the replica has stored as a follower since the log was opened.
	received progress
	// storing is the last index of the entries for whose sync Raft is waiting, or 0.
	storing atomic.Uint64
	// asyncAppender returns the instance that may replicate the entries while they are being
	// synced, or nil.
	asyncAppender func(entries []*raft.Log) *instance
	// onLost is called first when appended entries could not be written. It must not block.
	onLost func(*instance)
	// onDiverged is called when Raft's memory no longer matches the log. If the append after a
	// truncation fails, Raft still assumes its old last entry. If a leader cannot write a
	// membership change, Raft uses the new configuration anyway.
	onDiverged func()
	leads      func() bool
	// truncated is set from a suffix deletion until the next append.
	truncated atomic.Bool
}

// appender is a LogStore that can append asynchronously, like wal.Group.
type appender interface {
	Append(entries []*raft.Log, ended func(error)) error
}

func (l *groupLog) StoreLog(e *raft.Log) error { return l.StoreLogs([]*raft.Log{e}) }

func (l *groupLog) StoreLogs(entries []*raft.Log) error {
	if err := l.checkAdmitted(entries); err != nil {
		return err
	}
	for _, e := range entries {
		if e.Type == raft.LogConfiguration {
			l.voters.entry(e)
		} else if e.Type == raft.LogCommand && l.appending != nil {
			l.appending(e.Index, e.Data)
		}
	}
	if to, ok := l.LogStore.(appender); ok && l.asyncAppender != nil {
		if inst := l.asyncAppender(entries); inst != nil {
			return l.append(to, inst, entries)
		}
	}
	l.storing.Store(entries[len(entries)-1].Index)
	defer l.storing.Store(0)
	if err := l.unstable.flush(); err != nil {
		return err
	}
	err := l.LogStore.StoreLogs(entries)
	l.notifyStored(entries)
	if err == nil {
		l.received.advance(entries[len(entries)-1].Index)
	}
	cut := l.truncated.Swap(false)
	if err != nil && (cut || entries[0].Type == raft.LogConfiguration && l.leads()) {
		l.onDiverged()
	}
	return err
}

// checkAdmitted returns an error if a follower must refuse the entries. Entries that replace a
// deleted suffix are always admitted, because refusing them would restart the replica.
func (l *groupLog) checkAdmitted(entries []*raft.Log) error {
	if l.admit == nil || l.truncated.Load() || l.leads() {
		return nil
	}
	bytes := 0
	for _, e := range entries {
		if e.Type == raft.LogCommand {
			bytes += len(e.Data)
		}
	}
	return l.admit(bytes)
}

// append adds entries to the unstable log and returns before they are durable.
func (l *groupLog) append(to appender, inst *instance, entries []*raft.Log) error {
	if err := l.unstable.add(entries); err != nil {
		return err
	}
	err := to.Append(entries, func(err error) {
		if err != nil {
			l.onLost(inst)
		}
		l.unstable.end(len(entries), err)
		l.notifyStored(entries)
	})
	if err != nil {
		l.unstable.undoAdd(len(entries))
		l.notifyStored(entries)
	}
	return err
}

func (l *groupLog) notifyStored(entries []*raft.Log) {
	if l.stored == nil {
		return
	}
	for _, e := range entries {
		if e.Type == raft.LogCommand {
			l.stored(e.Data)
		}
	}
}

// GetLog reads an entry from the unstable log or from the store. It may wait; see applyBacklog.
func (l *groupLog) GetLog(index uint64, out *raft.Log) error {
	if e := l.unstable.find(index); e != nil {
		*out = *e
		return nil
	}
	if err := l.LogStore.GetLog(index, out); err != nil {
		return err
	}
	l.backlog.read(index, len(out.Data))
	return nil
}

// FirstIndex returns 0 if there are no entries. It reads the unstable log first, so that it cannot
// miss an entry that moves to the store meanwhile.
func (l *groupLog) FirstIndex() (uint64, error) {
	appended, _ := l.unstable.bounds()
	first, err := l.LogStore.FirstIndex()
	if first == 0 {
		first = appended
	}
	return first, err
}

// LastIndex returns 0 if there are no entries.
func (l *groupLog) LastIndex() (uint64, error) {
	_, appended := l.unstable.bounds()
	last, err := l.LogStore.LastIndex()
	return max(last, appended), err
}

// DeleteRange flushes the unstable log and then deletes the entries.
func (l *groupLog) DeleteRange(low, high uint64) error {
	if err := l.unstable.flush(); err != nil {
		return err
	}
	last, err := l.LogStore.LastIndex()
	if err != nil {
		return err
	}
	if high >= last {
		l.truncated.Store(true)
	}
	return l.LogStore.DeleteRange(low, high)
}

// bounds returns the first and last index, or zeros if the log is empty.
func (l *groupLog) bounds() (first, last uint64, err error) {
	if first, err = l.FirstIndex(); err == nil {
		last, err = l.LastIndex()
	}
	return first, last, err
}

// drop removes all entries. After a snapshot is installed, the log must continue from it without a
// gap.
func (l *groupLog) drop() error {
	first, last, err := l.bounds()
	if err != nil || last == 0 {
		return err
	}
	return l.DeleteRange(first, last)
}

func configurationOf(peers []Peer) (raft.Configuration, error) {
	var c raft.Configuration
	ids, votes := map[string]bool{}, 0
	for _, p := range peers {
		if p.ID == "" || p.Addr == "" || ids[p.ID] {
			return c, fmt.Errorf("peer %q at %q has no id, has no address or is listed twice", p.ID, p.Addr)
		}
		ids[p.ID] = true
		s := raft.Server{ID: raft.ServerID(p.ID), Address: raft.ServerAddress(p.Addr), Suffrage: raft.Nonvoter}
		if p.Voter {
			s.Suffrage = raft.Voter
			votes++
		}
		c.Servers = append(c.Servers, s)
	}
	if votes == 0 {
		return c, fmt.Errorf("no voter among %d peers", len(peers))
	}
	return c, nil
}

func peersOf(c raft.Configuration) []Peer {
	peers := make([]Peer, len(c.Servers))
	for i, s := range c.Servers {
		peers[i] = Peer{ID: string(s.ID), Addr: string(s.Address), Voter: s.Suffrage == raft.Voter}
	}
	return peers
}
