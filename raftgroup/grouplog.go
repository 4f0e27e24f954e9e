package raftgroup

import (
	"fmt"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/raft"
)

// groupLog is the log store that Raft is given: the group's, with a look at configuration entries, and with the tail that is yet to be
// synced while this replica leads.
type groupLog struct {
	LogStore
	voters   *voters
	stored   func(data []byte) // may be nil
	stall    stall
	unstable unstableLog
	// asyncAppender is the instance whose entries may be synced while they are replicated; nil: none.
	asyncAppender func(entries []*raft.Log) *instance
	onLost        func(*instance) // told before anybody else that entries of the instance are lost; must not wait
	// cut: the log's end was removed, and nothing was written since. astray is told when that fails: Raft takes its last entry for there still. So it is
	// when a leader could not write a change of members, by which Raft goes all the same.
	truncated  atomic.Bool
	leads      func() bool
	onDiverged func()
	// voteTerm is the term of the vote that Raft is about to store, see Set.
	voteTerm uint64
	termMu   sync.RWMutex // held while a newer term is stored
}

// appender is a LogStore that can be written to without a wait, as wal.Group.Append.
type appender interface {
	Append(entries []*raft.Log, ended func(error)) error
}

func (l *groupLog) StoreLog(e *raft.Log) error { return l.StoreLogs([]*raft.Log{e}) }

func (l *groupLog) StoreLogs(entries []*raft.Log) error {
	for _, e := range entries {
		if e.Type == raft.LogConfiguration {
			l.voters.entry(e)
		}
	}
	if to, ok := l.LogStore.(appender); ok && l.asyncAppender != nil {
		if inst := l.asyncAppender(entries); inst != nil {
			return l.append(to, inst, entries)
		}
	}
	if err := l.unstable.flush(); err != nil {
		return err
	}
	l.stall.begin()
	err := l.LogStore.StoreLogs(entries)
	l.stall.end()
	l.notifyStored(entries)
	cut := l.truncated.Swap(false)
	if err != nil && (cut || entries[0].Type == raft.LogConfiguration && l.leads()) {
		l.onDiverged()
	}
	return err
}

// append puts entries into the tail, and returns while they are on their way to the disk.
func (l *groupLog) append(to appender, inst *instance, entries []*raft.Log) error {
	if err := l.unstable.add(entries); err != nil {
		return err
	}
	l.stall.begin()
	end := func() {
		l.stall.end()
		l.notifyStored(entries)
	}
	err := to.Append(entries, func(err error) {
		if err != nil {
			l.onLost(inst)
		}
		l.unstable.end(len(entries), err)
		end()
	})
	if err != nil {
		l.unstable.undoAdd(len(entries))
		end()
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

// GetLog fills in an entry, which may be of the tail.
func (l *groupLog) GetLog(index uint64, out *raft.Log) error {
	if e := l.unstable.find(index); e != nil {
		*out = *e
		return nil
	}
	return l.LogStore.GetLog(index, out)
}

// FirstIndex is 0 when there are no entries. What is in the tail when it is looked at is in the log when that is looked at next, or
// still in the tail.
func (l *groupLog) FirstIndex() (uint64, error) {
	appended, _ := l.unstable.bounds()
	first, err := l.LogStore.FirstIndex()
	if first == 0 {
		first = appended
	}
	return first, err
}

// LastIndex is 0 when there are no entries.
func (l *groupLog) LastIndex() (uint64, error) {
	_, appended := l.unstable.bounds()
	last, err := l.LogStore.LastIndex()
	return max(last, appended), err
}

// DeleteRange deletes entries, none of which is of the tail any more.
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

// Set stores a key when the tail is durable, or known to be lost, after which nobody hears of this instance.
//
// Raft stores the term of a vote, and then for whom it is. Who died in between would come back with a vote in the new term for whom he had
// voted for before, and that one gets such a vote whatever its log lacks. So the term is stored last. Until then there is a vote in a
// term that is over, and none in the new one.
func (l *groupLog) Set(key, val []byte) error {
	_ = l.unstable.flush()
	err := l.LogStore.Set(key, val)
	if err != nil || string(key) != keyLastVoteFor || l.voteTerm == 0 {
		return err
	}
	return l.LogStore.SetUint64([]byte(keyLastVoteTerm), l.voteTerm)
}

// SetUint64 is Set of a number.
func (l *groupLog) SetUint64(key []byte, n uint64) error {
	if string(key) == keyLastVoteTerm {
		l.voteTerm = n
		return nil
	}
	_ = l.unstable.flush()
	if string(key) == keyCurrentTerm {
		if now, err := l.currentTerm(); err == nil && now == n {
			return nil // Raft's handler of heartbeats does this too, while the replica is held in its term
		}
		l.termMu.Lock()
		defer l.termMu.Unlock()
	}
	return l.LogStore.SetUint64(key, n)
}

// bounds are the first and the last index, 0 when the log is empty.
func (l *groupLog) bounds() (first, last uint64, err error) {
	if first, err = l.FirstIndex(); err == nil {
		last, err = l.LastIndex()
	}
	return first, last, err
}

// drop removes all entries. After a snapshot was installed the log must begin behind it, without a gap.
func (l *groupLog) drop() error {
	first, last, err := l.bounds()
	if err != nil || last == 0 {
		return err
	}
	return l.DeleteRange(first, last)
}

// currentTerm is 0 when there is none.
func (l *groupLog) currentTerm() (uint64, error) {
	term, err := l.GetUint64([]byte(keyCurrentTerm))
	if err != nil && err.Error() == "not found" { // the text that hashicorp/raft prescribes
		return 0, nil
	}
	return term, err
}

// The keys under which hashicorp/raft keeps its term and its latest vote.
const (
	keyCurrentTerm  = "CurrentTerm"
	keyLastVoteTerm = "LastVoteTerm"
	keyLastVoteFor  = "LastVoteCand"
)

// raiseTerm sets the term if it is lower.
func (l *groupLog) raiseTerm(to uint64) error {
	term, err := l.currentTerm()
	if err != nil || term >= to {
		return err
	}
	return l.SetUint64([]byte(keyCurrentTerm), to)
}

// bootstrap makes the first entry, a configuration. It does what raft.BootstrapCluster does, but the entry comes before the
// term, so that a crash in between leaves something that can be completed.
func (l *groupLog) bootstrap(c raft.Configuration) error {
	if err := l.StoreLog(&raft.Log{Index: 1, Term: 1, Type: raft.LogConfiguration, Data: raft.EncodeConfiguration(c)}); err != nil {
		return err
	}
	return l.raiseTerm(1)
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
