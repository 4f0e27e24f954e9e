package simnet

import "time"

// requestFaults holds the faults of one request, drawn when it is sent.
type requestFaults struct {
	lost  bool
	delay time.Duration
	again bool          // whether it is duplicated
	late  time.Duration // delay of the duplicate
	cutAt int64         // offset at which the stream is interrupted, or -1
	asEnd bool          // whether the interruption looks like io.EOF
}

// draw draws the faults of a request. The number of random values does not depend on the enabled
// faults, so a run with one fault disabled stays comparable.
func (n *Net) draw(from, to string, bytes int, stream bool) requestFaults {
	n.mu.Lock()
	defer n.mu.Unlock()
	f := requestFaults{
		lost:  n.rng.Float64() < n.faults.Loss || n.drops(from, to, bytes),
		again: n.rng.Float64() < n.faults.Duplicate && !stream,
		late:  time.Duration(n.rng.Int64N(int64(lateMax))),
		delay: n.delay(from, to) + n.transferTime(bytes),
		cutAt: -1,
	}
	cut, offset := n.rng.Float64() < n.faults.StreamCut, n.rng.Int64N(1<<(1+n.rng.IntN(cutOffsetMax)))
	f.asEnd = n.rng.IntN(2) == 0
	if cut && stream {
		f.cutAt = offset
	}
	n.count(f, stream)
	return f
}

func (n *Net) count(f requestFaults, stream bool) {
	if stream {
		n.counters.Streams++
	} else {
		n.counters.Calls++
	}
	if f.lost {
		n.counters.Lost++
	}
}

// drops reports whether a route loses all messages of a size. It requires n.mu.
func (n *Net) drops(from, to string, bytes int) bool {
	exceeds := func(addr string) bool { return n.narrow[addr] > 0 && bytes > n.narrow[addr] }
	return n.cut[route{from, to}] || exceeds(from) || exceeds(to)
}

// transferTime requires n.mu.
func (n *Net) transferTime(bytes int) time.Duration {
	if n.faults.BytesPerSec <= 0 {
		return 0
	}
	return time.Duration(bytes) * time.Second / time.Duration(n.faults.BytesPerSec)
}

func (n *Net) chunkTime(bytes int) time.Duration {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.transferTime(bytes)
}

// delay returns the latency of one message. It requires n.mu.
func (n *Net) delay(from, to string) time.Duration {
	part := n.rng.Float64()
	least := latency + n.faults.Latency + n.distance[from] + n.distance[to]
	if n.faults.DelayMax <= 0 {
		return least
	}
	n.counters.Delayed++
	return least + time.Duration(part*float64(n.faults.DelayMax))
}

// drawAnswer draws the faults of a response.
func (n *Net) drawAnswer(from, to string, bytes int) (lost bool, delay time.Duration) {
	n.mu.Lock()
	defer n.mu.Unlock()
	lost = n.rng.Float64() < n.faults.AnswerLoss || n.drops(from, to, bytes)
	if lost {
		n.counters.AnswersLost++
	}
	return lost, n.delay(from, to)
}

func (n *Net) isCut(from, to string) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.cut[route{from, to}]
}

func (n *Net) note(counter func(*Counters)) {
	n.mu.Lock()
	defer n.mu.Unlock()
	counter(&n.counters)
}
