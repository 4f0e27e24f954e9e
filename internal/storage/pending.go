package storage

import (
	"slices"
	"sync"
	"sync/atomic"

	badger "github.com/dgraph-io/badger/v4"
)

// pending is what was committed and is not in Badger yet. Commits go to active. When that is large enough it is frozen, with all of
// the commits that are in it and none in part, and flushed to Badger as one transaction, in the order of its keys; meanwhile commits
// go to a new active one. So what Badger has is always all commits up to some one, of all partitions.
//
// Readers see active over frozen over a transaction of Badger (base) that knows all that was flushed and not dropped from here. The three
// change together under mu: a view of them is the store at one moment, and stays so.
//
// Both tables together take twice MaxBatchBytes. A commit that does not fit active waits until frozen is in Badger.
type pending struct {
	mu     sync.RWMutex
	active *overlay
	frozen *overlay // nil: nothing is being flushed
	froze  uint64   // how many tables were frozen, ever
	wrote  uint64   // and how many of them are in Badger
	base   *base

	frozenAt chan struct{} // takes a token when something was frozen
	flushed  chan struct{} // closed when frozen is in Badger
	stop     chan struct{} // closed when nothing is flushed any more
	stopped  chan struct{} // closed when the flusher has ended
}

// base is a transaction of Badger that only reads, shared by all that began while it was the newest.
type base struct {
	txn  *badger.Txn
	refs atomic.Int64
}

// view is the store at one moment. It must be released.
type view struct {
	runs []run // an earlier one hides a later one
	base *base
}

func (s *Store) startPending() error {
	p := &s.pending
	p.active = &overlay{}
	p.frozenAt, p.stop, p.stopped = make(chan struct{}, 1), make(chan struct{}), make(chan struct{})
	if err := s.renewBase(nil); err != nil {
		return err
	}
	go s.flusher()
	return nil
}

// renewBase takes a transaction that knows what was flushed. With done, frozen is in Badger and goes.
func (s *Store) renewBase(done chan struct{}) error {
	txn, err := s.readTxn()
	if err == nil {
		s.adopt(txn, done)
	}
	return err
}

// adopt makes a transaction the base, unless the one that there is began later: an older one may not know what was dropped since.
// The other one is given back before anybody learns that a flush ended: as long as it is there, compaction drops nothing of what was
// deleted after it began.
func (s *Store) adopt(txn *badger.Txn, done chan struct{}) {
	p, next := &s.pending, &base{txn: txn}
	next.refs.Store(1)
	p.mu.Lock()
	old := p.base
	if old == nil || old.txn.ReadTs() <= txn.ReadTs() {
		p.base = next
	} else {
		old = next
	}
	if old != nil {
		s.release(old)
	}
	if done != nil {
		p.frozen = nil
		p.wrote++
		close(done)
	}
	p.mu.Unlock()
}

// readTxn starts a transaction of Badger that only reads. It waits for Badger's commits under way.
func (s *Store) readTxn() (txn *badger.Txn, err error) {
	defer s.recoverPanic(nil, &err)
	return s.db.NewTransaction(false), nil
}

// release gives a base back. After Close there is nobody left to give the transaction to.
func (s *Store) release(b *base) {
	if b.refs.Add(-1) == 0 && s.reads.begin() {
		b.txn.Discard()
		s.reads.end()
	}
}

// look takes a view of everything committed so far.
func (s *Store) look() view {
	p := &s.pending
	p.mu.Lock()
	defer p.mu.Unlock()
	p.settle()
	v := view{runs: p.active.runs, base: p.base}
	if p.frozen != nil {
		v.runs = slices.Concat(v.runs, p.frozen.runs)
	}
	v.base.refs.Add(1)
	return v
}

// settle leaves nothing aside. mu is held.
func (p *pending) settle() {
	p.active.settle()
	if p.frozen != nil {
		p.frozen.settle()
	}
}

func (p *pending) settled() bool {
	return len(p.active.aside) == 0 && (p.frozen == nil || len(p.frozen.aside) == 0)
}

// find is the newest write of a key that is not in Badger yet; if there is none, a base, which must be released.
func (p *pending) find(key []byte) (*write, *base) {
	p.mu.RLock()
	if p.settled() {
		defer p.mu.RUnlock()
		return p.newest(key)
	}
	p.mu.RUnlock()
	p.mu.Lock()
	defer p.mu.Unlock()
	p.settle()
	return p.newest(key)
}

func (p *pending) newest(key []byte) (*write, *base) {
	if w := find(p.active.runs, key); w != nil {
		return w, nil
	}
	if p.frozen != nil {
		if w := find(p.frozen.runs, key); w != nil {
			return w, nil
		}
	}
	p.base.refs.Add(1)
	return nil, p.base
}

// united is what a frozen table has. Readers may look at the table meanwhile, and find one run in it later.
func (p *pending) united(t *overlay) run {
	p.mu.Lock()
	own := *t
	own.aside = slices.Clone(t.aside)
	p.mu.Unlock()
	own.unite()
	p.mu.Lock()
	defer p.mu.Unlock()
	*t = own
	return own.runs[0]
}

// commit adds what a batch has written, all of it at once. It waits for room.
func (s *Store) commit(own *writeSet) error {
	if err := s.admit(s.writes); err != nil {
		return err
	}
	defer s.writes.end()
	p, writes := &s.pending, slices.Clone(own.writes)
	p.mu.Lock()
	defer p.mu.Unlock()
	for !p.active.fits(own.bytes, len(writes), s.limits) {
		if p.frozen == nil {
			p.freeze()
			break
		}
		if err := s.awaitFlush(p.flushed); err != nil {
			return err
		}
	}
	p.active.put(writes)
	if p.active.worthwhile(s.limits) {
		p.active.settle() // much may have replaced other writes: a transaction's intents and record are soon deleted
	}
	if p.frozen == nil && p.active.worthwhile(s.limits) {
		p.freeze()
	}
	return nil
}

// fits tells whether a batch may come on top, so that all of it is still one transaction of Badger, with a key more.
func (t *overlay) fits(bytes, keys int, l limits) bool {
	return t.bytes+bytes+witnessBytes <= l.batchBytes && t.keys+keys+1 <= l.batchKeys || t.keys == 0
}

// worthwhile tells whether a table is large enough for a flush: the larger, the more writes of a key are one; but the next flush should be
// over before there is no room.
func (t *overlay) worthwhile(l limits) bool {
	return t.bytes >= l.batchBytes/4*3 || t.keys >= l.batchKeys/4*3
}

// freeze begins a new active table and has the old one flushed. mu is held, and nothing is frozen.
func (p *pending) freeze() {
	p.frozen, p.active = p.active, &overlay{}
	p.froze++
	p.flushed = make(chan struct{})
	p.frozenAt <- struct{}{}
}

// awaitFlush waits for the end of a flush, or a fault. mu is held, save while it waits.
func (s *Store) awaitFlush(flushed <-chan struct{}) error {
	p := &s.pending
	p.mu.Unlock()
	defer p.mu.Lock()
	select {
	case <-flushed:
		return nil
	case <-s.faults.raised:
		return s.faults.check()
	}
}

// flush puts everything into Badger that was committed before it is called. What is committed meanwhile is not waited for: with that, it
// might never end.
func (s *Store) flush() error {
	p := &s.pending
	p.mu.Lock()
	defer p.mu.Unlock()
	until := p.froze
	if p.active.keys > 0 {
		until++
	}
	for p.wrote < until {
		if p.frozen == nil {
			p.freeze()
		}
		if err := s.awaitFlush(p.flushed); err != nil {
			return err
		}
	}
	return s.faults.check()
}
