package locks

import (
	"fmt"

	"kahuna/internal/op"
	"kahuna/mvcc"
)

// RestoreOps returns the operations that recreate a lock from the rows of a backup. holders has the
// values of the lock's holder records by owner. The lock is valid after each operation, so a lease
// may end while the later ones are still being written.
func RestoreOps(row op.Row, holders map[string][]byte) ([]op.Op, error) {
	name := row.Name.Key
	s, err := Decode(mvcc.Record{Type: row.Type, Value: row.Value})
	if err != nil {
		return nil, fmt.Errorf("%w: lock %q", err, name)
	}
	first := &op.Import{Row: row}
	ops, owner := []op.Op{first}, s.list.first
	for range s.list.count {
		h, err := decodeHolder(mvcc.Record{Value: holders[string(owner)]})
		if err != nil || h.list != s.list.id {
			return nil, fmt.Errorf("%w: holder %q of lock %q is missing", ErrDamaged, owner, name)
		}
		if owner = h.next; len(s.Holds) == 0 {
			s.Holds = append(s.Holds, h.Hold)
			continue
		}
		ops = append(ops, &op.LockImport{
			Name: name, Owner: h.Owner, Token: h.Token, TTLMilli: h.TTLMilli, Shared: s.Shared, Permits: s.Permits,
			Lease: h.Lease,
		})
	}
	first.Value = s.encodeV1()
	return ops, nil
}

// Import adds a hold from a backup, with a new lease. It does nothing if the owner already has one.
func Import(v mvcc.View, o *op.LockImport) (op.Result, error) {
	l, h, err := loadHold(v, o.Name, o.Owner)
	if err != nil || h != nil {
		return op.Result{Done: err == nil}, err
	}
	if l.Holders() == 0 {
		l.Shared, l.Permits = o.Shared, o.Permits
	}
	if err := l.add(op.Hold{Owner: o.Owner, Token: o.Token, Granted: v.Now(), TTLMilli: o.TTLMilli, Lease: o.Lease}); err != nil {
		return op.Result{}, err
	}
	return op.Result{Done: true}, l.save()
}
