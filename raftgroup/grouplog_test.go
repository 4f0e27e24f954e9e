package raftgroup

import (
	"slices"
	"testing"

	"github.com/hashicorp/raft"
)

// brokenLog is a log in memory whose reads of keys and writes of entries fail with err, if it is set.
type brokenLog struct {
	*raft.InmemStore
	err       error
	onSetUint func()
}

func (b *brokenLog) StoreLogs(entries []*raft.Log) error {
	if b.err != nil {
		return b.err
	}
	return b.InmemStore.StoreLogs(entries)
}

func (b *brokenLog) Get(key []byte) ([]byte, error) {
	if b.err != nil {
		return nil, b.err
	}
	return b.InmemStore.Get(key)
}

func (b *brokenLog) GetUint64(key []byte) (uint64, error) {
	if b.err != nil {
		return 0, b.err
	}
	return b.InmemStore.GetUint64(key)
}

func (b *brokenLog) SetUint64(key []byte, n uint64) error {
	if b.onSetUint != nil {
		b.onSetUint()
	}
	return b.InmemStore.SetUint64(key, n)
}

func (b *brokenLog) SetAll(values map[string][]byte, numbers map[string]uint64) error {
	return setEach(b, values, numbers)
}

func newMemoryLog() (*brokenLog, *groupLog) {
	b := &brokenLog{InmemStore: raft.NewInmemStore()}
	return b, &groupLog{LogStore: b, voters: &voters{self: "a"}, leads: func() bool { return false }}
}

func configurationEntry(index, term uint64, ids ...string) *raft.Log {
	var c raft.Configuration
	for _, id := range ids {
		c.Servers = append(c.Servers, raft.Server{ID: raft.ServerID(id), Address: raft.ServerAddress(id)})
	}
	return &raft.Log{Index: index, Term: term, Type: raft.LogConfiguration, Data: raft.EncodeConfiguration(c)}
}

// Reads count a voter from the append of its entry on. The callbacks see only commands.
func TestLogObservesEntries(t *testing.T) {
	_, l := newMemoryLog()
	var appended []uint64
	var stored []byte
	admitted := 0
	l.appending = func(index uint64, _ []byte) { appended = append(appended, index) }
	l.stored = func(data []byte) { stored = append(stored, data...) }
	l.admit = func(bytes int) error { admitted += bytes; return nil }
	batch := append(entries(1, 2), configurationEntry(3, 3, "a", "b", "c"), &raft.Log{Index: 4, Type: raft.LogBarrier, Data: []byte("x")})
	if err := l.StoreLogs(batch); err != nil {
		t.Fatal(err)
	}
	if v := l.voters.load(); v == nil || v.quorum != 2 || !slices.Equal(appended, []uint64{1, 2}) || !slices.Equal(stored, []byte{1, 2}) || admitted != 2 {
		t.Errorf("the voters are %+v; appended %v, stored %v, admitted %d bytes", v, appended, stored, admitted)
	}
}

// A failed write restarts the replica only if Raft's memory no longer matches the log. A refusal never does.
func TestFailedWriteDiverges(t *testing.T) {
	for _, tc := range []struct{ leads, truncated, configuration, diverges, refused bool }{
		{refused: true},
		{configuration: true, refused: true},
		{truncated: true, diverges: true},
		{leads: true},
		{leads: true, configuration: true, diverges: true},
	} {
		b, l := newMemoryLog()
		diverged, batch := false, entries(1, 1)
		l.leads, l.onDiverged = func() bool { return tc.leads }, func() { diverged = true }
		if tc.configuration {
			batch[0] = configurationEntry(1, 1, "a")
		}
		b.err = errTest
		l.truncated.Store(tc.truncated)
		if err := l.StoreLogs(batch); err == nil || diverged != tc.diverges {
			t.Errorf("%+v: diverged: %t, %v", tc, diverged, err)
		}
		b.err, l.admit = nil, func(int) error { return errTest }
		l.truncated.Store(tc.truncated)
		if err := l.StoreLogs(batch); (err != nil) != tc.refused {
			t.Errorf("%+v: with a full disk: %v", tc, err)
		}
	}
}

func TestInvalidBootstrapPeers(t *testing.T) {
	voter := Peer{ID: "a", Addr: "a", Voter: true}
	for _, peers := range [][]Peer{{voter, {Addr: "b"}}, {voter, {ID: "b"}}, {voter, voter}, {{ID: "a", Addr: "a"}}} {
		if _, err := configurationOf(peers); err == nil {
			t.Errorf("%+v is accepted", peers)
		}
	}
}
