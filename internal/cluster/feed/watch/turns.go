package watch

// roundsMax is how many rounds of each kind run at a time. Fewer would slow a failover between distant nodes.
const roundsMax = 1024

// turns limits the concurrent reads of a node's watchers. A new leader or one large transaction makes thousands of
// topics read at once, and their reads would otherwise delay the renewals of locks.
type turns struct {
	// These semaphores are separate, so that a known change does not wait for the rounds that probably find nothing.
	changed, confirming chan struct{}
}

func newTurns() turns {
	return turns{changed: make(chan struct{}, roundsMax), confirming: make(chan struct{}, roundsMax)}
}

// readInTurn runs a round once the node has room for it.
func (t *topic) readInTurn() {
	for {
		watched, changed := t.demand()
		if !watched {
			t.read()
			return
		}
		turn, wake := t.s.turns.confirming, t.wake
		if changed {
			turn, wake = t.s.turns.changed, nil
		}
		select {
		case turn <- struct{}{}:
			// A read needs a large stack, which the goroutine of an idle topic would keep.
			done := make(chan struct{})
			go func() {
				defer close(done)
				t.read()
			}()
			<-done
			<-turn
			return
		case <-wake:
		case <-t.s.ctx.Done():
			return
		}
	}
}

// demand reports whether the topic has watchers, and whether one of them lacks a notified change.
func (t *topic) demand() (watched, changed bool) {
	t.s.mu.Lock()
	defer t.s.mu.Unlock()
	for w := range t.watchers {
		if w.since < t.changedAt {
			return true, true
		}
	}
	return len(t.watchers) > 0, false
}
