package proposal

import "slices"

// size is an amount of work.
type size struct{ ops, bytes int }

func sizeOf(p *Pending) size { return size{len(p.Ops), len(p.Encoded)} }

func (s size) plus(t size) size  { return size{s.ops + t.ops, s.bytes + t.bytes} }
func (s size) minus(t size) size { return size{s.ops - t.ops, s.bytes - t.bytes} }

func (s size) within(limit size) bool { return s.ops <= limit.ops && s.bytes <= limit.bytes }

// list is a first-in, first-out list of batches. The mutex of its Queue guards it.
type list struct {
	batches []*Pending
	size    size // the sum over batches
}

func (l *list) push(p *Pending) {
	l.batches = append(l.batches, p)
	l.size = l.size.plus(sizeOf(p))
}

// pop removes the first batch. The list must not be empty.
func (l *list) pop() *Pending {
	p := l.batches[0]
	l.size = l.size.minus(sizeOf(p))
	if len(l.batches) == 1 {
		l.batches = slices.Delete(l.batches, 0, 1) // This keeps the array for the next batch.
		return p
	}
	l.batches[0] = nil
	l.batches = l.batches[1:]
	return p
}
