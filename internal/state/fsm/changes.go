package fsm

import (
	"bytes"
	"cmp"
	"slices"
	"sort"

	"kahuna/internal/op"
	"kahuna/mvcc"
)

// changeRowsMax limits the number of keys that one Changes examines, so that a prefix with many
// keys and few changes cannot make it slow.
const changeRowsMax = 100_000

// ChangesBytesMax limits the result of one Changes, which must fit into a network frame. It leaves room for names
// beside the collections and previous values, which have the limit ResultBytesMax.
const ChangesBytesMax = ResultBytesMax + 2<<20

// changes lists the versions written in a range without the change index (see indexedChanges). It
// visits every key with the prefix and reads the history of those that have changed.
func changes(r mvcc.Reader, at, safe op.Timestamp, o *op.Changes) (op.Result, error) {
	l := newLister(r, at, safe, o)
	names := op.ScannedRange{Space: o.Space, From: o.From, To: o.To, Prefix: o.Prefix}
	if o.Exact {
		if !InRange(o.Prefix, o.From, o.To) {
			return l.result()
		}
		names.From = op.Position{Slot: op.Slot(o.Prefix), Name: o.Prefix}
		names.To = op.Position{Slot: names.From.Slot, Name: append(slices.Clip(o.Prefix), 0)}
	}
	return l.visit(&names)
}

func newLister(r mvcc.Reader, at, safe op.Timestamp, o *op.Changes) *lister {
	upTo := at
	if o.UpTo > 0 {
		upTo = min(at, o.UpTo)
	}
	measure := measureVersion
	if o.KeysOnly {
		measure = measureKey
	}
	page := NewOldest(int(o.Limit), int(o.MaxBytes), upTo, measure, order)
	return &lister{r: r, at: at, safe: safe, o: o, page: page, w: mvcc.Window{Since: o.Since, UpTo: upTo}}
}

// lister holds the state of one Changes operation.
type lister struct {
	r        mvcc.Reader
	at, safe op.Timestamp // the read timestamp and the safe point
	o        *op.Changes
	page     *Oldest[mvcc.Version]
	w        mvcc.Window
	rows     int
	next     *op.Position // where to resume, if the row limit was reached
}

// visit returns the changes of the names in a range.
func (l *lister) visit(names *op.ScannedRange) (op.Result, error) {
	if err := mvcc.Changes(l.r, names, &l.w, l.stop, l.add); err != nil {
		return op.Result{}, err
	}
	return l.result()
}

func (l *lister) add(v mvcc.Version) error {
	l.rows++
	l.page.Add(v)
	l.w.UpTo = l.page.UpTo
	return nil
}

func (l *lister) stop(n op.Name) bool {
	l.rows++
	if l.rows > changeRowsMax {
		l.next = &op.Position{Slot: n.Slot(), Name: clip(n.Key)}
	}
	return l.next != nil
}

func (l *lister) result() (op.Result, error) {
	versions := l.page.Take()
	c := changeItems{r: l.r, at: l.at, safe: l.safe, o: l.o}
	upTo, err := c.fill(versions, l.page.UpTo)
	if err != nil {
		return op.Result{}, err
	}
	res := op.Result{Done: true, TS: upTo, Next: l.next, Items: c.items}
	divide(&res, ChangesBytesMax)
	return res, nil
}

// divide ends a result at the position where it would exceed bytesMax, as one transaction can. The reader resumes there.
// It keeps all versions of the first name.
func divide(res *op.Result, bytesMax int) {
	size := op.ResultSize(res)
	if size <= bytesMax {
		return
	}
	type part struct {
		op.Position
		bytes int
	}
	parts := make([]part, len(res.Items))
	for i := range res.Items {
		it := &res.Items[i]
		parts[i] = part{op.Position{Slot: op.Slot(it.Key), Name: it.Key}, op.ItemSize(it)}
	}
	slices.SortFunc(parts, func(a, b part) int { return Compare(a.Position, b.Position) })
	for i := len(parts) - 1; size > bytesMax && !bytes.Equal(parts[i].Name, parts[0].Name); i-- {
		size -= parts[i].bytes
		res.Next = &parts[i].Position
	}
	if res.Next != nil {
		res.Items = slices.DeleteFunc(res.Items, func(it op.Item) bool { return !InRange(it.Key, op.Position{}, *res.Next) })
	}
}

func measureVersion(v *mvcc.Version) (op.Timestamp, int) {
	return v.TS, len(v.Name.Key) + v.ValueBytes()
}

func measureKey(v *mvcc.Version) (op.Timestamp, int) { return v.TS, len(v.Name.Key) }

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
	all := append(p.all, v) // A pointer to v would move it to the heap.
	at, bytes := p.measure(&all[len(p.all)])
	if at > p.UpTo {
		return
	}
	p.all, p.bytes = all, p.bytes+bytes
	if len(p.all) > p.cutAt || p.maxBytes > 0 && p.bytes > p.cutBytes {
		p.cut()
		// One timestamp can exceed the limits by far. Doubling keeps the sorts of its elements from taking quadratic time.
		p.cutAt, p.cutBytes = 2*max(len(p.all), p.limit), 2*max(p.bytes, p.maxBytes)
	}
}

// cut discards the elements beyond the limits.
func (p *Oldest[T]) cut() {
	sort.Slice(p.all, func(i, j int) bool { return p.order(&p.all[i], &p.all[j]) < 0 })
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
