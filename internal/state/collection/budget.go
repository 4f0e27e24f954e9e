package collection

import (
	"errors"

	"kahuna/mvcc"
)

// The state machine applies one entry at a time, so work on a collection delays all other writes of
// the partition. From cluster version 3 on, the pager counts that work and interrupts an operation
// that does too much. The count depends only on the stored pages and the operation, and not on
// caches, so every replica interrupts the same operations. Changing these numbers needs a new cluster
// version.
//
// A unit of work is roughly a microsecond.
const (
	entryWorkMax = 40_000

	pageReadWork  = 8
	pageWriteWork = 15
	chunkWork     = 6 // for a page above chunkedBytes
	decodeWork    = 2 // decoding or encoding a node
	seekWork      = 1
	editWork      = 3 // changing the nodes of a path
	itemsPerWork  = 4 // that an iterator passes
	bytesPerWork  = 512
	chunkedBytes  = 1 << 10
)

// ErrOverBudget is returned by an operation that exceeds its Budget. It has changed nothing.
var ErrOverBudget = errors.New("the operation does too much work for a log entry")

// Budget limits the work on collections and large strings in one log entry. The zero value is that of a new entry.
type Budget struct {
	spent int // by the entry
	start int // spent when the operation began
}

// BeginOperation starts the next operation of the entry.
func (b *Budget) BeginOperation() { b.start = b.spent }

// Reduced reports whether earlier operations of the entry have left the current one less than half of
// the budget. If it exceeds the rest, it may still fit into another entry.
func (b *Budget) Reduced() bool { return b.start > entryWorkMax/2 }

// SpendOnString charges one pass over a string. It returns ErrOverBudget or nil.
func (b *Budget) SpendOnString(bytes int) error {
	if bytes <= chunkedBytes {
		return nil
	}
	return b.spend(bytes / bytesPerWork)
}

func (b *Budget) spend(work int) error {
	b.spent += work
	if b.spent > entryWorkMax {
		return ErrOverBudget
	}
	return nil
}

// Budgeted is a View whose operations on collections are charged to a Budget.
type Budgeted struct {
	mvcc.View
	Budget *Budget
}

// WithinBudget reports whether one log operation may validate and write these numbers of pages.
func WithinBudget(read, written int) bool {
	return read*pageReadWork+written*pageWriteWork <= entryWorkMax
}

// spend charges work to the budget, if there is one.
func (p *pager) spend(work int) {
	if p.budget != nil {
		check(p.budget.spend(work))
	}
}

// spendOnPage charges an access to a page. The store has no part in that if the page is rewritten.
func (p *pager) spendOnPage(storeWork, bytes int, rewritten bool) {
	if rewritten {
		storeWork = decodeWork
	} else if bytes > chunkedBytes {
		storeWork += chunkWork
	}
	p.spend(storeWork + bytes/bytesPerWork)
}
