package locks

import (
	"bytes"

	"kahuna/internal/op"
	"kahuna/mvcc"
)

// InfoBytesMax bounds the holders that Info returns, so that the result fits into a message between
// nodes. It allows about 120,000 holders with 36-byte owners.
const InfoBytesMax = 8 << 20

// holdBytes is the size of a hold in a result, without its owner.
const holdBytes = 32

// Info returns the state of a lock with all its holders, oldest first. The status is TooLarge if
// they exceed bytesMax.
func Info(v mvcc.View, name []byte, bytesMax int) (op.Result, error) {
	l, err := load(v, name)
	if err != nil || l.Holders() == 0 {
		return op.Result{}, err
	}
	if l.list.count*holdBytes > bytesMax {
		return op.Result{Status: op.TooLarge}, nil
	}
	s := l.Inline()
	for i := range s.Holds {
		s.Holds[i].Owner = bytes.Clone(s.Holds[i].Owner)
	}
	l.v = peeking(v)
	owner := l.list.first
	for range l.list.count {
		h, err := l.linked(owner)
		if err != nil {
			return op.Result{}, err
		}
		if bytesMax -= holdBytes + len(h.Owner); bytesMax < 0 {
			return op.Result{Status: op.TooLarge}, nil
		}
		h.Owner, owner = bytes.Clone(h.Owner), h.next
		s.Holds = append(s.Holds, h.Hold.Hold)
	}
	return op.Result{Found: true, Lock: &s}, nil
}

// infoFor is Info for an operation. With an owner, it reads at most two records, however many holders
// the lock has.
func infoFor(v mvcc.View, o *op.LockInfo) (op.Result, error) {
	if len(o.Owner) == 0 {
		return Info(v, o.Name, InfoBytesMax)
	}
	l, h, err := loadHold(v, o.Name, o.Owner)
	if h == nil {
		return op.Result{}, err
	}
	hold := h.Hold.Hold
	hold.Owner = bytes.Clone(hold.Owner)
	return op.Result{Found: true, Lock: &op.LockState{Shared: l.Shared, Permits: l.Permits, Holds: []op.Hold{hold}}}, nil
}

// peeking returns the View through which to read many holder records. They need not be in a
// transaction's read set, because the lock's record changes whenever one of them does.
func peeking(v mvcc.View) mvcc.View {
	if p, ok := v.(mvcc.Peeker); ok {
		return peekView{v, p}
	}
	return v
}

// peekView is a View whose reads use Peek.
type peekView struct {
	mvcc.View
	mvcc.Peeker
}

func (v peekView) Get(n op.Name) (mvcc.Record, bool, error) { return v.Peek(n) }
