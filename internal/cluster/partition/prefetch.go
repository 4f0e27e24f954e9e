package partition

import "runtime"

// PrefetchSlots limits the goroutines that prefetch records on a node. A nil value disables
// prefetching.
type PrefetchSlots chan struct{}

// NewPrefetchSlots returns one slot per processor.
func NewPrefetchSlots() PrefetchSlots { return make(PrefetchSlots, runtime.GOMAXPROCS(0)) }

// recordsPerPrefetcher is how many missing records justify one more goroutine.
const recordsPerPrefetcher = 32

// prefetch reads the missing records of an entry while it is synced and replicated. If all slots are
// in use, the state machine reads them itself.
func (c *core) prefetch(index uint64, data []byte) {
	if !c.machine.WantsPrefetch() {
		return
	}
	c.goInPrefetchSlot(func() {
		p := c.machine.NewPrefetch(index, data)
		if p.Len() == 0 {
			return
		}
		for range p.Len() / recordsPerPrefetcher {
			c.goInPrefetchSlot(p.Run)
		}
		p.Run()
	})
}

// goInPrefetchSlot starts f in a goroutine if a slot is free.
func (c *core) goInPrefetchSlot(f func()) {
	slots := c.cfg.Limits.Prefetch
	select {
	case slots <- struct{}{}:
		c.running.Go(func() {
			defer func() { <-slots }()
			f()
		})
	default:
	}
}
