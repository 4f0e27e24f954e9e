package collection

import (
	"encoding/binary"
	"errors"
	"fmt"
	"iter"
	"maps"
	"slices"

	"kahuna/internal/op"
	"kahuna/mvcc"
)

// ErrDamaged is returned for a stored collection that cannot be decoded. It is never a result.
var ErrDamaged = errors.New("stored collection is corrupt")

// Remote is implemented by a View that reads pages over the network, outside the state machine.
type Remote interface {
	// Prefetch announces pages that will probably be read, so that one request can fetch them.
	Prefetch(pages iter.Seq[op.Name]) error
	// Expect announces that the operation keeps only a result of at least bytes, and not the pages that
	// it reads. An error, such as ErrReadLimit, interrupts the operation.
	Expect(bytes int) error
	// NewGeneration returns a number that it has not returned before. Other Views use Now, which
	// differs for each of their operations.
	NewGeneration() uint64
	// Buffer returns the pages that the view's earlier operations have left decoded.
	Buffer() *Buffer
	// BeginStagedCopy returns a fresh timestamp. The transaction must not commit later than
	// StagedLifetimeMilli after it.
	BeginStagedCopy() (op.Timestamp, error)
	// Stage writes pages at once, outside the transaction. The view's later reads see them.
	Stage(*op.StagePages) error
}

const (
	// localReadBytesMax limits the pages that a write without a Budget reads in the state machine.
	// Beyond it the operation fails with mvcc.ErrNoRoom and must run on a Remote.
	localReadBytesMax = 32 << 20
	// replyReadBytesMax is the same limit for a read, whose result must fit into one response.
	replyReadBytesMax = 8 << 20
	// ReadBytesMax limits the pages that one operation reads from a Remote or, after Expect, its result.
	ReadBytesMax = 256 << 20
	// prefetchBytesMax limits the long elements in one Prefetch.
	prefetchBytesMax = 2 << 20
)

// ErrReadLimit interrupts an operation that exceeds ReadBytesMax or a limit of its Remote. Its status is
// op.ReadLimit.
var ErrReadLimit = errors.New("the operation reads too much of a collection")

// failure carries an error from a page access to the function that opened the collection. It lets
// the tree and the rules of the commands be written without error checks, and never leaves the
// package.
type failure struct{ err error }

func check(err error) {
	if err != nil {
		panic(failure{err})
	}
}

// catch must be deferred. It stores the error of a failure.
func catch(err *error) {
	switch r := recover().(type) {
	case nil:
	case failure:
		*err = r.err
	default:
		panic(r)
	}
}

// generationBytes is the length of the generation at the start of a page's Name.Sub.
const generationBytes = 8

func pageName(key []byte, generation, page uint64) op.Name {
	sub := binary.BigEndian.AppendUint64(make([]byte, 0, generationBytes+4), generation)
	return op.Name{Space: op.SpacePage, Key: key, Sub: binary.AppendUvarint(sub, page)}
}

// pager reads the pages of one collection and buffers changes to them until flush.
type pager struct {
	view     mvcc.View
	remote   Remote  // nil unless view is one
	budget   *Budget // nil unless view is a Budgeted
	key      []byte
	sizes    nodeSizes
	lastPage uint64 // the highest page number in use; numbers are not reused
	readRoom int    // bytes that the operation may still read

	pageSet
	undo undoLog
}

// pageSet holds the pages of one generation that are in memory.
type pageSet struct {
	generation uint64
	lastStored uint64            // the highest page number that the view may have
	nodes      map[uint64]*node  // read or created
	texts      map[uint64][]byte // new long keys and values
	textBytes  int               // size of texts
	freed      []uint64          // stored pages to delete
}

func newPager(v mvcc.View, key []byte) pager {
	p := pager{view: v, key: key, readRoom: localReadBytesMax}
	switch v := v.(type) {
	case Remote:
		p.remote, p.readRoom = v, ReadBytesMax
	case *Budgeted:
		p.budget = v.Budget
	case *mvcc.At:
		p.readRoom = replyReadBytesMax
	}
	return p
}

func (p *pager) name(page uint64) op.Name { return pageName(p.key, p.generation, page) }

// restart abandons all pages and starts a new generation.
func (p *pager) restart() {
	next := uint64(p.view.Now())
	if p.remote != nil {
		next = p.remote.NewGeneration()
	}
	if next == p.generation {
		next++
	}
	p.rollBack()
	p.pageSet, p.lastPage = pageSet{generation: next}, 0
}

func (p *pager) damaged(page uint64, why string) {
	check(fmt.Errorf("%w: page %d of generation %d of key %q %s", ErrDamaged, page, p.generation, p.key, why))
}

// read returns a stored page. rewritten reports whether it is a pending write of the same log
// operation, which the store has no part in.
func (p *pager) read(page uint64) (content []byte, rewritten bool) {
	rec, found, err := p.view.Get(p.name(page))
	check(err)
	if !found {
		p.damaged(page, "is missing")
	}
	rewritten = rec.TS >= p.view.Now()
	p.spendOnPage(pageReadWork, len(rec.Value), rewritten)
	p.readRoom -= len(rec.Value)
	if p.readRoom < 0 && p.remote != nil {
		check(ErrReadLimit)
	}
	if p.readRoom < 0 {
		check(mvcc.ErrNoRoom)
	}
	return rec.Value, rewritten
}

// child returns the child of an inner node.
func (p *pager) child(parent *node, i int) *node {
	it := parent.items[i]
	page := it.child()
	if n := p.nodes[page]; n != nil {
		if n.height != parent.height-1 {
			p.damaged(page, "has two parents")
		}
		p.undo.saveNode(page, n)
		return n
	}
	p.prefetch(parent)
	content, rewritten := p.read(page)
	n, ok := decodeNode(content)
	if !ok || n.height != parent.height-1 || !n.applyTrim(it.trim()) || n.count() != it.count() {
		p.damaged(page, "does not match its parent")
	}
	n.rewritten = rewritten
	p.cache(page, n)
	return n
}

func (p *pager) cache(page uint64, n *node) {
	if p.nodes == nil {
		p.nodes = map[uint64]*node{}
	}
	n.usedBy = p.undo.operation
	p.nodes[page] = n
}

// forget frees the memory of a node that has not changed.
func (p *pager) forget(page uint64) {
	if n := p.nodes[page]; n != nil && !n.dirty {
		delete(p.nodes, page)
	}
}

// prefetch announces the stored pages that a node refers to: its children, or the long elements of
// a leaf.
func (p *pager) prefetch(n *node) {
	if p.remote == nil || n.prefetched {
		return
	}
	check(p.remote.Prefetch(func(yield func(op.Name) bool) {
		n.prefetched = true
		room := prefetchBytesMax
		for _, it := range n.items {
			texts := [...]text{it.key(), it.value()}
			if n.height > 0 {
				texts = [...]text{{page: it.child()}, {}}
			}
			for _, t := range texts {
				if t.page == 0 || t.page > p.lastStored || t.size > room {
					continue
				}
				if room -= t.size; !yield(p.name(t.page)) {
					return
				}
			}
		}
	}))
}

// addNode assigns a page to a new node.
func (p *pager) addNode(n *node) uint64 {
	p.lastPage++
	n.dirty = true
	p.cache(p.lastPage, n)
	return p.lastPage
}

func (p *pager) newKey(b []byte) text   { return p.newText(b, keyBytesMax, keyPrefixBytes) }
func (p *pager) newValue(b []byte) text { return p.newText(b, valueBytesMax, 0) }

func (p *pager) newText(b []byte, limit, prefix int) text {
	if len(b) <= limit {
		return text{inline: b, size: len(b)}
	}
	if p.texts == nil {
		p.texts = map[uint64][]byte{}
	}
	p.lastPage++
	p.texts[p.lastPage] = b
	p.textBytes += len(b)
	p.spendOnPage(0, len(b), false) // flush charges pageWriteWork
	return text{inline: b[:prefix], page: p.lastPage, size: len(b)}
}

// load returns all bytes of a text.
func (p *pager) load(t text) []byte {
	if t.page == 0 {
		return t.inline
	}
	if b, ok := p.texts[t.page]; ok {
		return b
	}
	b, _ := p.read(t.page)
	if len(b) != t.size {
		p.damaged(t.page, "has the wrong length")
	}
	return b
}

func (p *pager) loadKey(it item) []byte   { return p.load(it.key()) }
func (p *pager) loadValue(it item) []byte { return p.load(it.value()) }

// free deletes a page. It ignores page 0, which an inline text has.
func (p *pager) free(page uint64) {
	if page == 0 {
		return
	}
	if n := p.nodes[page]; n != nil {
		p.undo.saveNode(page, n)
		delete(p.nodes, page)
	}
	if b, ok := p.texts[page]; ok {
		p.undo.saveText(page, b)
		p.textBytes -= len(b)
		delete(p.texts, page)
	}
	if page <= p.lastStored {
		p.spend(pageWriteWork)
		p.freed = append(p.freed, page)
	}
}

func (p *pager) write(page uint64, b []byte) {
	_, err := p.view.Put(p.name(page), mvcc.Record{Type: op.TypeString, Value: b})
	check(err)
}

// flush writes the changed pages to the view.
func (p *pager) flush() {
	for _, page := range p.freed {
		_, err := p.view.Delete(p.name(page))
		check(err)
	}
	p.spend(len(p.texts) * pageWriteWork)
	for _, page := range slices.Sorted(maps.Keys(p.texts)) {
		p.write(page, p.texts[page])
	}
	for _, page := range slices.Sorted(maps.Keys(p.nodes)) {
		if n := p.nodes[page]; n.dirty {
			p.spendOnPage(pageWriteWork, n.bytes, n.rewritten)
			p.write(page, n.encode())
		}
	}
}
