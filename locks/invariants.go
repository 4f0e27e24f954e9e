package locks

import (
	"bytes"

	"kahuna/internal/base/invariants"
	"kahuna/internal/op"
	"kahuna/mvcc"
)

// The numbers refer to the package comment. The assertions see only the holders that an operation has read.

// assertValid asserts invariants 1 and 2 for a state that is about to be stored.
func (l *lock) assertValid() {
	if l.Holders() != 0 && !l.valid() {
		invariants.Failf("lock %q must have valid holds, in token order and within its permits: %+v", l.name, l.State)
	}
}

// assertValidHolder asserts that later operations will accept a holder record.
func (l *lock) assertValidHolder(h *holder) {
	if !h.valid() || h.list != l.list.id {
		invariants.Failf("a holder of lock %q must be valid and belong to list %d: %+v", l.name, l.list.id, *h)
	}
}

// assertFollows asserts invariants 1 and 2 for a hold that is added after an older one.
func (l *lock) assertFollows(older, added *op.Hold) {
	if bytes.Equal(older.Owner, added.Owner) {
		invariants.Failf("no owner may hold lock %q twice: owner %q", l.name, added.Owner)
	}
	if added.Token < older.Token {
		invariants.Failf("the tokens of lock %q must not decrease: %d follows %d", l.name, added.Token, older.Token)
	}
}

// assertRenewed asserts invariant 3 for a changed hold that is about to be stored.
func (l *lock) assertRenewed(h *foundHold) {
	if h.Granted != l.v.Now() || h.Started != 0 {
		invariants.Failf("a renewal of lock %q at %d must begin a new lease: %+v", l.name, l.v.Now(), h.Hold)
	}
	if h.index >= 0 && h.Token != l.Holds[h.index].Token {
		invariants.Failf("a renewal of lock %q must keep the token %d: %+v", l.name, l.Holds[h.index].Token, h.Hold)
	}
}

// assertNotShortened asserts invariant 4 for the expiry that a hold gets when its owner acquires again.
func (l *lock) assertNotShortened(h *foundHold, e expiry) {
	attached := e.lease != 0 && e.ttlMilli == 0
	if !attached && e.ttlMilli < h.TTLMilli {
		invariants.Failf("acquiring lock %q again must not shorten the lease: %d ms after %d ms", l.name, e.ttlMilli, h.TTLMilli)
	}
}

// DisturbedHolds returns the owners whose holds one operation has ended or given another time, for its rewrites of one
// lock's records. others is set if it has also ended holds whose records it has left alone.
func DisturbedHolds(rewrites []mvcc.Rewrite) (owners []string, others bool) {
	oldRecords, newRecords := map[string]mvcc.Record{}, map[string]mvcc.Record{} // by Name.Sub
	for _, r := range rewrites {
		if _, again := oldRecords[string(r.Name.Sub)]; !again {
			oldRecords[string(r.Name.Sub)] = r.Old
		}
		newRecords[string(r.Name.Sub)] = r.New
	}
	was, before := holdsAmong(oldRecords)
	is, after := holdsAmong(newRecords)
	for owner, h := range before {
		if now := after[owner]; now.Token != h.Token || now.Granted != h.Granted || now.TTLMilli != h.TTLMilli {
			owners = append(owners, owner)
		}
	}
	return owners, len(before) < was.Holders() && is.list.id != was.list.id
}

// holdsAmong returns the state and the holds by owner that some records of a lock show. It ignores what it cannot decode.
func holdsAmong(records map[string]mvcc.Record) (s State, holds map[string]Hold) {
	holds = map[string]Hold{}
	if rec, ok := records[""]; ok && !rec.Deleted {
		s, _ = Decode(rec)
	}
	for _, h := range s.Holds {
		holds[string(h.Owner)] = h
	}
	for owner, rec := range records {
		if owner == "" || rec.Deleted {
			continue
		}
		if h, err := decodeHolder(rec); err == nil && h.list == s.list.id {
			holds[owner] = h.Hold
		}
	}
	return s, holds
}
