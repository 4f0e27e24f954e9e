package fsm

import (
	"bytes"
	"cmp"
	"slices"

	"kahuna/internal/op"
	"kahuna/internal/storage"
	"kahuna/mvcc"
)

// changeRowsMax limits the number of keys that one Changes examines, so that a prefix with many
// keys and few changes cannot make it slow. Seeking to a slot counts as slotRows keys.
const (
	changeRowsMax = 100_000
	slotRows      = 4
	// fewNames is the largest number of keys that are looked up one by one instead of slot by slot.
	fewNames = op.Slots / 8
)

// changes lists the versions written in a range without the change index (see indexedChanges). It
// visits every key with the prefix and reads the history of those that have changed.
func changes(r mvcc.Reader, at op.Timestamp, o *op.Changes) (op.Result, error) {
	l := newLister(r, at, o)
	if storage.NameIndexed(o.Space) && slotsOf(o.From, o.To) > FewSlots {
		all, few, err := listed(r, o)
		if err != nil {
			return op.Result{}, err
		}
		if few {
			return l.names(all)
		}
	}
	return l.slots()
}

// listed returns the keys with the prefix from the key index, including those of other partitions.
// few is false if there are more than fewNames.
func listed(r mvcc.Reader, o *op.Changes) (all []op.Name, few bool, err error) {
	few = true
	add := func(key, _ []byte) (bool, error) {
		n, err := storage.ParseName(key)
		few = len(all) < fewNames
		if !few || err != nil {
			return false, err
		}
		all = append(all, op.Name{Space: n.Space, Key: bytes.Clone(n.Key)})
		return true, nil
	}
	for lo, hi := range mvcc.NameRanges(o.Space, o.Prefix, nil, nil) {
		if err = r.Scan(lo, hi, false, true, add); err != nil || !few {
			break
		}
	}
	return all, few, err
}

func newLister(r mvcc.Reader, at op.Timestamp, o *op.Changes) *lister {
	upTo := at
	if o.UpTo > 0 {
		upTo = min(at, o.UpTo)
	}
	page := NewOldest(int(o.Limit), int(o.MaxBytes), upTo, measure, order)
	return &lister{r: r, o: o, page: page, w: mvcc.Window{Since: o.Since, UpTo: upTo}}
}

// lister holds the state of one Changes operation.
type lister struct {
	r    mvcc.Reader
	o    *op.Changes
	page *Oldest[mvcc.Version]
	w    mvcc.Window
	rows int
	next *op.Position // where to resume, if the row limit was reached
}

// slots visits all keys of the range, slot by slot.
func (l *lister) slots() (op.Result, error) {
	names := &op.Scan{Space: l.o.Space, To: l.o.To}
	pos, ok, err := nextSlot(l.r, names, l.o.From)
	for ok && err == nil && l.next == nil {
		if err = l.slot(pos); err != nil || pos.Slot == op.Slots-1 {
			break
		}
		pos, ok, err = nextSlot(l.r, names, op.Position{Slot: pos.Slot + 1})
	}
	if err != nil {
		return op.Result{}, err
	}
	return l.result()
}

// slot visits the keys of one slot, starting at a position.
func (l *lister) slot(at op.Position) error {
	l.rows += slotRows
	if l.rows > changeRowsMax {
		l.next = &at
		return nil
	}
	start := at.Name
	if bytes.Compare(l.o.Prefix, start) > 0 {
		start = l.o.Prefix
	}
	lo, _ := storage.Bounds(storage.KindCurrent, l.o.Space, op.Position{Slot: at.Slot, Name: start}, op.Position{})
	_, hi := storage.Bounds(storage.KindCurrent, l.o.Space, op.Position{}, slotEnd(at.Slot, l.o.To))
	return mvcc.Changes(l.r, lo, hi, &l.w, l.stop, l.add)
}

// names visits those of the given keys that lie in the range.
func (l *lister) names(all []op.Name) (op.Result, error) {
	for _, n := range all {
		if !InRange(n.Key, l.o.From, l.o.To) {
			continue
		}
		if err := l.name(n); err != nil {
			return op.Result{}, err
		}
	}
	return l.result()
}

func (l *lister) name(n op.Name) error {
	at := op.Position{Slot: n.Slot(), Name: n.Key}
	next := op.Position{Slot: at.Slot, Name: append(bytes.Clone(n.Key), 0)}
	lo, hi := storage.Bounds(storage.KindCurrent, l.o.Space, at, next)
	return mvcc.Changes(l.r, lo, hi, &l.w, func(op.Name) bool { return false }, l.add)
}

func (l *lister) add(v mvcc.Version) error {
	l.rows++
	if !op.Selects(l.o.Prefix, v.Name.Key) {
		return nil
	}
	l.page.Add(v)
	l.w.UpTo = l.page.UpTo
	return nil
}

func (l *lister) stop(n op.Name) bool {
	if !bytes.HasPrefix(n.Key, l.o.Prefix) {
		return true
	}
	l.rows++
	if l.rows > changeRowsMax {
		l.next = &op.Position{Slot: n.Slot(), Name: clip(n.Key)}
	}
	return l.next != nil
}

func (l *lister) result() (op.Result, error) {
	found := l.page.Take()
	res := op.Result{Done: true, TS: l.page.UpTo, Next: l.next, Items: make([]op.Item, 0, len(found))}
	for i := range found {
		v := &found[i]
		if err := v.Fetch(l.r); err != nil {
			return op.Result{}, err
		}
		res.Items = append(res.Items, op.Item{
			Key: v.Name.Key, Value: v.Value, Rev: v.Rev, TS: v.TS, ExpireAt: v.ExpireAt,
			Deleted: v.Deleted, Lost: v.Lost(), Type: ItemType(v.Type),
		})
	}
	if l.o.Space == op.SpaceLock {
		return res, publicLocks(l.r, res.Items)
	}
	return res, nil
}

func measure(v *mvcc.Version) (op.Timestamp, int) { return v.TS, len(v.Name.Key) + v.ValueBytes() }

func order(a, b *mvcc.Version) int {
	return cmp.Or(cmp.Compare(a.TS, b.TS), bytes.Compare(a.Name.Key, b.Name.Key))
}

// Oldest collects the oldest of the elements added to it, up to a limit. It never separates
// elements with the same timestamp.
type Oldest[T any] struct {
	// UpTo is the timestamp up to which all added elements are kept. It drops when the limits
	// discard elements. The caller may lower it.
	UpTo op.Timestamp

	limit    int
	maxBytes int // 0 means no limit
	all      []T
	bytes    int
	// Add calls cut when the elements exceed cutAt or their size exceeds cutBytes.
	cutAt    int
	cutBytes int
	measure  func(*T) (at op.Timestamp, bytes int)
	order    func(a, b *T) int
}

// NewOldest returns an empty Oldest for timestamps up to upTo. order must sort by timestamp first.
func NewOldest[T any](
	limit, maxBytes int, upTo op.Timestamp, measure func(*T) (op.Timestamp, int), order func(a, b *T) int,
) *Oldest[T] {
	limit = max(limit, 1)
	return &Oldest[T]{UpTo: upTo, limit: limit, maxBytes: maxBytes, cutAt: 2 * limit, cutBytes: 2 * maxBytes, measure: measure, order: order}
}

// Add adds an element, unless its timestamp is above UpTo.
func (p *Oldest[T]) Add(v T) {
	at, bytes := p.measure(&v)
	if at > p.UpTo {
		return
	}
	p.all, p.bytes = append(p.all, v), p.bytes+bytes
	if len(p.all) > p.cutAt || p.maxBytes > 0 && p.bytes > p.cutBytes {
		p.cut()
		p.cutAt, p.cutBytes = len(p.all)+p.limit, p.bytes+p.maxBytes
	}
}

// cut discards the elements beyond the limits.
func (p *Oldest[T]) cut() {
	slices.SortFunc(p.all, func(a, b T) int { return p.order(&a, &b) })
	size, last := 0, op.Timestamp(0)
	for i := range p.all {
		at, bytes := p.measure(&p.all[i])
		full := at != last && i > 0 && (i >= p.limit || p.maxBytes > 0 && size >= p.maxBytes)
		if full {
			p.UpTo = last
		}
		if full || at > p.UpTo {
			clear(p.all[i:])
			p.all, p.bytes = p.all[:i], size
			return
		}
		last, size = at, size+bytes
	}
}

// Take returns the kept elements in order.
func (p *Oldest[T]) Take() []T {
	p.cut()
	return p.all
}
