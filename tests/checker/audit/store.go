// Package audit checks the data directories of a stopped cluster:
//
//   - No intent, transaction record or lock is left past its limit.
//   - The range map covers the key space, and each node stores only keys of its replicas.
//   - The key counts, the expiry index and the key index match the data.
//   - All replicas of a partition are identical byte for byte.
//
// It uses the product's decoders, but none of the product's consistency checks.
package audit

import (
	"errors"
	"fmt"
	"maps"

	"kahuna/internal/cluster/placement"
	"kahuna/internal/op"
	"kahuna/internal/state/fsm"
	"kahuna/internal/storage"
	"kahuna/mvcc"
	"kahuna/mvcc/storetest"
	"kahuna/txn/participant"
)

// Store is the content of one node's store.
type Store struct {
	Node       string // node name
	States     map[uint32]fsm.State
	Content    map[uint32]map[string]string // keys and values, by partition
	Map        *placement.State
	Names      map[string]bool // the node's key index
	Now        op.Timestamp    // latest applied timestamp
	violations []string
	absorbed   map[uint32]bool // partitions that a merge subsumed on this node
}

// stateKey is the metadata entry that holds the cluster state.
const stateKey = "cluster"

// Read reads the store in dir. bootID is the boot id that the node saw, or "" for the kernel's.
func Read(node, dir, bootID string) (s *Store, err error) {
	db, err := storage.Open(storage.Options{Dir: dir, BootID: bootID, Tombstone: mvcc.Tombstone})
	if err != nil {
		return nil, fmt.Errorf("the store of %s: %w", node, err)
	}
	defer func() {
		if end := db.Close(); err == nil {
			err = end
		}
	}()
	s = &Store{Node: node, States: map[uint32]fsm.State{}, Content: map[uint32]map[string]string{}, Names: map[string]bool{}, absorbed: map[uint32]bool{}}
	ids, err := fsm.List(db)
	if err != nil {
		return nil, err
	}
	for _, id := range ids {
		m, err := fsm.Open(db, id)
		if err != nil {
			return nil, err
		}
		s.States[id], s.Content[id] = m.State(), map[string]string{}
		s.Now = max(s.Now, m.State().Last)
	}
	tombstones, err := fsm.Tombstones(db)
	if err != nil {
		return nil, err
	}
	for _, g := range tombstones {
		s.absorbed[g.ID] = g.Subsumed // its remaining state is deleted shortly after
	}
	snap := db.Snapshot()
	defer snap.Close()
	if err := errors.Join(s.readMap(snap), s.readAll(snap), snap.CheckLiveIndex()); err != nil {
		return nil, err
	}
	return s, errors.Join(s.counts(snap), s.listed())
}

func (s *Store) readMap(r mvcc.Reader) error {
	res, err := fsm.Read(r, op.MaxTimestamp, &op.MetaGet{Key: []byte(stateKey)})
	if err != nil || !res.Found {
		return err // Check reports the missing map
	}
	s.Map, err = placement.Decode(res.Value)
	return err
}

func (s *Store) bad(format string, args ...any) {
	s.violations = append(s.violations, s.Node+": "+fmt.Sprintf(format, args...))
}

// readAll assigns each storage key to the partition that owns it.
func (s *Store) readAll(r mvcc.Reader) error {
	return r.Scan([]byte{0}, nil, false, false, func(key, value []byte) (bool, error) {
		id, name, mine, err := s.owner(key)
		switch {
		case err != nil:
			return false, fmt.Errorf("%s: key %x: %w", s.Node, key, err)
		case !mine:
			return true, nil
		case name != "" && id == fsm.Meta:
			s.bad("%s %q is in no partition of this node", string(key[:1]), name)
			return true, nil
		}
		if s.Content[id] == nil {
			s.bad("partition %d has data and no state", id)
			s.Content[id] = map[string]string{}
		}
		s.Content[id][string(key)] = string(value)
		return true, nil
	})
}

// owner returns the partition of a storage key and the user key in it. mine is false for node-local
// data. A user key that no partition owns is assigned to the meta group, which must have none.
func (s *Store) owner(key []byte) (id uint32, name string, mine bool, err error) {
	var n op.Name
	switch storage.Kind(key[0]) {
	case storage.KindFormat, storage.KindChange, storage.KindCopy:
		return 0, "", false, nil
	case storage.KindName:
		n, err := storage.ParseName(key)
		if err == nil && n.Space != op.SpaceKey {
			err = errors.New("a place in the list of names of a space that has none")
		}
		s.Names[string(n.Key)] = true
		return 0, "", false, err
	case storage.KindMeta:
		return fsm.Meta, "", true, nil
	case storage.KindPartition:
		id, what, _, err := storage.ParsePartition(key)
		// The replica tombstone and the split marker are node-local.
		const tombstone, splitMarker = 2, 4
		return id, "", what != tombstone && what != splitMarker && !s.absorbed[id], err
	case storage.KindCurrent:
		n, err = storage.ParseCurrent(key)
	case storage.KindIntent:
		n, err = storage.ParseIntent(key)
	case storage.KindHistory:
		n, _, err = storage.ParseHistory(key)
	case storage.KindChunk:
		n, _, _, err = storetest.ParseChunk(key)
	case storage.KindRecord:
		n, _, err = storage.ParseRecord(key)
	case storage.KindExpiry:
		_, n, err = storage.ParseExpiry(key)
	default:
		return 0, "", false, fmt.Errorf("of no known kind")
	}
	if err != nil {
		return 0, "", false, err
	}
	for id, state := range s.States {
		state.Frozen = fsm.Frozen{} // a frozen partition still stores its keys
		if id != fsm.Meta && state.Owns(n.Key) {
			return id, string(n.Key), true, nil
		}
	}
	return fsm.Meta, string(n.Key), true, nil
}

// counts checks the key counts and the expiry index against the data.
func (s *Store) counts(r mvcc.Reader) error {
	for id, state := range s.States {
		if id == fsm.Meta {
			continue
		}
		for sp := op.SpaceKey; int(sp) < len(state.Live); sp++ {
			live := int64(0)
			err := mvcc.ScanCurrent(r, sp, state.From, state.To, func(op.Name, mvcc.Record) error { live++; return nil })
			if err != nil {
				return err
			}
			if live != state.Live[sp] {
				s.bad("partition %d counts %d names of space %d, and has %d", id, state.Live[sp], sp, live)
			}
		}
		if err := s.dues(id); err != nil {
			return err
		}
	}
	return nil
}

// listed checks the key index against the keys that have a current version.
func (s *Store) listed() error {
	missing := maps.Clone(s.Names)
	for id, content := range s.Content {
		for key := range content {
			if key[0] != byte(storage.KindCurrent) {
				continue
			}
			n, err := storage.ParseCurrent([]byte(key))
			if err != nil {
				return err
			}
			if n.Space == op.SpaceKey && !s.Names[string(n.Key)] {
				s.bad("partition %d has %q, which is not in the list of names", id, n.Key)
			}
			if n.Space == op.SpaceKey {
				delete(missing, string(n.Key))
			}
		}
	}
	for name := range missing {
		s.bad("the list of names has %q, of which there is nothing", name)
	}
	return nil
}

// dues checks the expiry index against the keys that expire.
func (s *Store) dues(id uint32) error {
	due := map[string]bool{}
	for key, value := range s.Content[id] {
		at, n, err := mvcc.ExpiryOf([]byte(key), []byte(value))
		if err != nil {
			return err
		}
		if at > 0 {
			due[string(storage.AppendExpiry(nil, at, n))] = true
		}
	}
	for key := range s.Content[id] {
		if key[0] == byte(storage.KindExpiry) {
			if !due[key] {
				s.bad("partition %d lists a due time of nothing: %x", id, key)
			}
			delete(due, key)
		}
	}
	for key := range due {
		s.bad("partition %d does not list a due time: %x", id, key)
	}
	return nil
}

// Left returns the leftover intents, transaction records and locks. A record that only serves
// TXNSTATUS may stay for keptMilli. An abort record written by a push may stay until no prewrite of
// its transaction can arrive.
func (s *Store) Left(keptMilli int64) (left []string) {
	for id, content := range s.Content {
		for key, value := range content {
			what := ""
			switch storage.Kind(key[0]) {
			case storage.KindIntent:
				what = fmt.Sprintf("the intent %x", key)
			case storage.KindRecord:
				what = s.leftRecord([]byte(key), []byte(value), keptMilli)
			case storage.KindCurrent:
				what = leftLock([]byte(key), []byte(value))
			}
			if what != "" {
				left = append(left, fmt.Sprintf("%s: partition %d: %s was left behind", s.Node, id, what))
			}
		}
	}
	return left
}

const (
	lateMilli   = 10 * 60 * 1000 // no prewrite of a transaction arrives later
	sweptWithin = 60 * 1000
)

func (s *Store) leftRecord(key, value []byte, keptMilli int64) string {
	home, id, err := storage.ParseRecord(key)
	if err != nil {
		return err.Error()
	}
	state, err := participant.Decode(value)
	limit := int64(0)
	switch {
	case err != nil:
		return err.Error()
	case participant.Retained(home, &state):
		limit = keptMilli
	case state.Status == op.TxnAborted && state.Deadline == 0:
		limit = lateMilli
	}
	if limit > 0 && s.Now <= id.Add(limit+sweptWithin) {
		return ""
	}
	return fmt.Sprintf("the record of transaction %d at %q, %+v,", id, home.Key, state)
}

func leftLock(key, value []byte) string {
	n, err := storage.ParseCurrent(key)
	if err != nil || n.Space != op.SpaceLock {
		return ""
	}
	if _, deleted := mvcc.Tombstone(value); deleted {
		return ""
	}
	return fmt.Sprintf("the lock %q", n.Key)
}
