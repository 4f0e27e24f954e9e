package procs

// Measured at a leader: a lock that is passed on makes 39,000 runs a second, uses 0.5 processors and has 0.3 goroutines waiting; 50 clients that write
// have 9 waiting.
const (
	runsMin    = 2000 // a second: with fewer there is nothing to save
	cpuMax     = 0.8
	waitingMax = 3
	// backoffMax is for how many windows at most one processor is not tried again: a load that it is too little for has it for a hundredth of the time.
	backoffMax = 100
)

// policy judges one window after the other. A load may look light on all processors and not be so on one. So each time that one was too
// little, it takes twice as long until it is tried again; the time for which it is enough is taken off that.
type policy struct {
	narrow  bool
	backoff int // windows
	wait    int // of them, those that are left
}

// next tells whether the window after one with this load is to have one processor.
func (p *policy) next(l load) (narrow bool) {
	heavy := l.cpu > cpuMax || l.waiting > waitingMax || l.paging
	switch {
	case heavy && p.narrow:
		p.wait, p.backoff = p.backoff, min(2*p.backoff+2, backoffMax)
	case p.wait > 0:
		p.wait--
	case !heavy:
		p.backoff = max(0, p.backoff-1)
	}
	p.narrow = !heavy && p.wait == 0 && l.runs >= runsMin
	return p.narrow
}
