package fsm

import (
	"context"
	"slices"
	"sort"
	"sync"

	"kahuna/internal/op"
	"kahuna/internal/storage"
	"kahuna/mvcc"
)

// KeyCounts describes the keys (op.SpaceKey) in a replica's range. It includes expired keys that
// are not deleted yet.
type KeyCounts struct {
	From, To op.Position
	Epoch    uint64
	Index    uint64 // the applied index
	// Complete is set if the expiry times are counted.
	Complete  bool
	Databases [op.Databases]DatabaseCounts
}

// DatabaseCounts describes keys of one database.
type DatabaseCounts struct {
	Keys       int64
	Expiring   int64 // keys with an expiry time
	MeanExpiry int64 // the mean of those times, in Unix milliseconds
}

// expirySum is a number of expiry times and their sum. A sum in milliseconds would overflow at a
// few million keys, so whole seconds are added separately.
type expirySum struct{ keys, seconds, millis int64 }

// add adds an expiry time n times. It ignores 0, which means no expiry.
func (s *expirySum) add(at op.Timestamp, n int64) {
	if at != 0 {
		ms := min(at, op.MaxTimestamp).UnixMilli() // Later times would overflow the sum.
		s.merge(expirySum{n, n * (ms / 1000), n * (ms % 1000)})
	}
}

func (s *expirySum) merge(o expirySum) {
	s.keys, s.seconds, s.millis = s.keys+o.keys, s.seconds+o.seconds, s.millis+o.millis
}

func (s *expirySum) mean() int64 {
	if s.keys <= 0 {
		return 0
	}
	return s.seconds/s.keys*1000 + (s.seconds%s.keys*1000+s.millis)/s.keys
}

// expirySums has one expirySum per database.
type expirySums [op.Databases]expirySum

func (s *expirySums) merge(o *expirySums) {
	for db := range s {
		s[db].merge(o[db])
	}
}

// expiryCounter maintains the expirySums of a replica's range. It exists only in memory, so it is no
// part of the replicated state, and it does no work until CountExpiries first runs.
//
// The sum is a base, which CountExpiries reads from a store snapshot, plus the changes of all
// batches after that snapshot. The counter starts to journal batches before the snapshot is taken,
// and the applied index in the snapshot decides which of them the base already includes. A range
// change or a restore invalidates the sum.
type expiryCounter struct {
	mu       sync.Mutex
	phase    counterPhase
	restores uint64         // Machine.restored when counting began
	journal  []expiryChange // the batches since counting began, until the base is known
	base     uint64         // the applied index of the snapshot
	sum      expirySums
}

type counterPhase int

const (
	counterOff counterPhase = iota
	counterJournaling
	counterReady
)

type expiryChange struct {
	index uint64 // the last entry of the batch
	delta expirySums
}

// record accounts for a committed batch.
func (c *expiryCounter) record(e *effects) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if e.rangeChanged {
		c.phase, c.journal = counterOff, nil
	}
	if c.phase == counterOff {
		return
	}
	var delta expirySums
	for i := range e.changes {
		if change := &e.changes[i]; change.Name.Space == op.SpaceKey {
			sum := &delta[op.DatabaseOf(change.Name.Key)]
			sum.add(change.WasExpireAt, -1)
			sum.add(change.Record.ExpireAt, 1)
		}
	}
	switch {
	case delta == expirySums{}:
	case c.phase == counterJournaling:
		c.journal = append(c.journal, expiryChange{e.next.Index, delta})
	case e.next.Index > c.base:
		c.sum.merge(&delta)
	}
}

// begin starts the journal.
func (c *expiryCounter) begin(restores uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.phase, c.restores, c.journal = counterJournaling, restores, nil
}

// finish sets the sum as of an applied index, unless the range has changed since begin.
func (c *expiryCounter) finish(index uint64, sum expirySums) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.phase != counterJournaling {
		return
	}
	for _, change := range c.journal {
		if change.index > index {
			sum.merge(&change.delta)
		}
	}
	c.phase, c.journal, c.base, c.sum = counterReady, nil, index, sum
}

// abandon drops the journal if finish was not called.
func (c *expiryCounter) abandon() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.phase == counterJournaling {
		c.phase, c.journal = counterOff, nil
	}
}

// get returns the sum. restores is the current value of Machine.restores.
func (c *expiryCounter) get(restores uint64) (sum expirySums, valid bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.sum, c.phase == counterReady && c.restores == restores
}

// CountKeys returns the key counts of an initialised replica. It reads only counters, except that
// it scans the range between a split and the following Recount, or the end of a pending flush.
func CountKeys(m *Machine) (c KeyCounts, err error) {
	s := m.State()
	c = KeyCounts{From: s.From, To: s.To, Epoch: s.Epoch, Index: s.Index}
	keys := s.visibleKeys()
	if s.Uncounted || s.Flushes.Uncounted {
		snap := m.store.Snapshot()
		defer snap.Close()
		keys, err = mvcc.CountDatabases(snap, s.From, s.To, s.Flushes.Pending...)
	}
	sums, valid := m.expiries.get(m.Restores())
	c.Complete = valid
	for db := range c.Databases {
		d := &c.Databases[db]
		d.Keys = keys[db]
		if valid {
			d.Expiring, d.MeanExpiry = sums[db].keys, sums[db].mean()
		}
		if s.flushing() { // The sums include hidden keys.
			d.Expiring = min(d.Expiring, d.Keys)
		}
	}
	return c, err
}

// ExpiriesCounted reports whether CountKeys would return complete counts.
func ExpiriesCounted(m *Machine) bool {
	_, valid := m.expiries.get(m.Restores())
	return valid
}

// CountExpiries completes the key counts of the given replicas of a store, starting from its
// expiry index. It may run concurrently with Apply, but not with itself.
func CountExpiries(ctx context.Context, store *storage.Store, machines []*Machine) error {
	machines = slices.DeleteFunc(slices.Clone(machines), func(m *Machine) bool {
		_, whole := m.Stable()
		return !whole || ExpiriesCounted(m)
	})
	for _, m := range machines {
		m.expiries.begin(m.restored.Load())
		defer m.expiries.abandon()
	}
	snap := store.Snapshot()
	defer snap.Close()
	var counts []expiryCount
	for _, m := range machines {
		s, found, err := LoadState(snap, m.id)
		if err != nil {
			return err
		}
		if found && !s.Empty {
			counts = append(counts, expiryCount{m: m, state: s})
		}
	}
	if len(counts) == 0 {
		return nil
	}
	// The ranges in one snapshot are disjoint, so the last one that starts at or before a key is
	// the only one that can contain it.
	slices.SortFunc(counts, func(a, b expiryCount) int { return Compare(a.state.From, b.state.From) })
	lo := []byte{byte(storage.KindExpiry)}
	err := storage.ScanLive(snap, lo, storage.PrefixEnd(nil, lo), func(key, _ []byte) (bool, error) {
		_, n, err := storage.ParseExpiry(key)
		if err != nil || n.Space != op.SpaceKey {
			return err == nil, err
		}
		at := op.Position{Slot: n.Slot(), Name: n.Key}
		i := sort.Search(len(counts), func(i int) bool { return Compare(counts[i].state.From, at) > 0 }) - 1
		if i < 0 || !InRange(n.Key, counts[i].state.From, counts[i].state.To) {
			return true, ctx.Err()
		}
		if err := counts[i].addEntry(snap, n); err != nil {
			return false, err
		}
		return true, ctx.Err()
	})
	if err != nil {
		return err
	}
	for i := range counts {
		if err := counts[i].finish(ctx, snap); err != nil {
			return err
		}
	}
	return nil
}

// keysPerLookup is how many records a scan reads in the time of one point read.
const keysPerLookup = 32

// expiryCount is one replica's part of CountExpiries. An entry of the index may precede its key's
// expiry time, so the times come from the records: by point reads if few keys expire, and otherwise
// by a scan of the range.
type expiryCount struct {
	m       *Machine
	state   State
	entries int64
	sum     expirySums
}

func (c *expiryCount) needsScan() bool { return c.entries*keysPerLookup > c.state.Live[op.SpaceKey] }

func (c *expiryCount) addEntry(r mvcc.Reader, n op.Name) error {
	c.entries++
	if c.needsScan() {
		return nil
	}
	expiry, err := mvcc.CurrentExpiry(r, n)
	c.sum[op.DatabaseOf(n.Key)].add(expiry, 1)
	return err
}

func (c *expiryCount) finish(ctx context.Context, r mvcc.Reader) error {
	if c.needsScan() {
		c.sum = expirySums{}
		err := mvcc.ScanVersions(r, op.SpaceKey, c.state.From, c.state.To, func(v mvcc.Version) error {
			c.sum[op.DatabaseOf(v.Name.Key)].add(v.ExpireAt, 1)
			return ctx.Err()
		})
		if err != nil {
			return err
		}
	}
	c.m.expiries.finish(c.state.Index, c.sum)
	return nil
}
