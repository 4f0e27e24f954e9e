package runtime

import (
	"internal/strconv"
	_ "unsafe" // for go:linkname
)

// replayRand is a SplitMix64 generator.
type replayRand uint64

//go:nosplit
func (r *replayRand) next() uint64 {
	*r += 0x9e3779b97f4a7c15
	z := uint64(*r)
	z = (z ^ z>>30) * 0xbf58476d1ce4e5b9
	z = (z ^ z>>27) * 0x94d049bb133111eb
	return z ^ z>>31
}

var (
	replayOutside replayRand // for goroutines outside bubbles, whose order is not fixed
	replayBubbles replayRand // for the seeds of bubbles
)

// replayBegin seeds the generators of a test. The result does not depend on the tests that ran before.
//
//go:linkname replayBegin
func replayBegin(test string) {
	seed, _ := strconv.ParseUint(gogetenv("REPLAY_SEED"), 10, 64)
	replayBubbles = replayRand(seed)
	for i := range len(test) {
		replayBubbles = replayRand(replayBubbles.next() + uint64(test[i]))
	}
	replayOutside = replayRand(replayBubbles.next())
}

// replaySource returns the generator of the caller.
//
//go:nosplit
func replaySource() *replayRand {
	if b := getg().bubble; b != nil {
		return &b.replay.rand
	}
	return &replayOutside
}

// replayPeek returns a random number without advancing the generator. Maps use it, because the number of maps that
// a cache creates depends on the subtests that ran before.
func replayPeek() uint64 {
	r := *replaySource()
	return r.next()
}

// replayHashKey replaces the random keys of the hash functions.
//
//go:linkname replayHashKey
func replayHashKey() uint64 { return replayOutside.next() }

// replayState schedules the goroutines of one bubble. Only the goroutine that has the turn is in the runtime's run queues.
// It keeps the turn while it is preempted, collects garbage or waits for a system call, so real time does not
// affect the order. The process must have GOMAXPROCS=1, because nothing locks these fields.
type replayState struct {
	rand     replayRand
	turn     guintptr // zero if no goroutine is runnable
	runnable gQueue   // the goroutines that wait for the turn, the last woken first
	stalled  gList    // the goroutines that wait until no other is runnable, the last stalled first
	stalling bool     // the pending Gosched is a stall
	digest   replayRand

	// The bubble draws these parameters once, so that seeds also differ in the kind of their schedule.
	yieldPeriod   uint64 // one in this many operations on channels and mutexes yields
	shufflePeriod uint64 // one in this many turns goes to a random goroutine instead of the first
	stalls        bool   // a yield is a stall, which can last as long as a whole commit
}

func newReplayState(root *g) replayState {
	r := &replayBubbles
	return replayState{rand: replayRand(r.next()), turn: root.guintptr(),
		yieldPeriod: 2 << (r.next() % 8), shufflePeriod: 1 << (r.next() % 5), stalls: r.next()%3 > 0}
}

// replayHold takes a goroutine that has become runnable. It returns false if the goroutine has the turn.
func (b *synctestBubble) replayHold(gp *g) bool {
	if b == nil || b.replay.turn.ptr() == gp {
		return false
	}
	b.replay.runnable.push(gp)
	b.replayPass(nil)
	return true
}

// replayPass gives the turn to another goroutine, if from has it.
func (b *synctestBubble) replayPass(from *g) {
	if b == nil || b.replay.turn.ptr() != from {
		return
	}
	const window = 256        // bounds the cost of a turn
	const resumePeriod = 1024 // one in this many turns ends all stalls, because other goroutines may poll for that
	s := &b.replay
	resumeAll := s.rand.next()%resumePeriod == 0
	for !s.stalled.empty() && (resumeAll || s.runnable.empty()) {
		s.runnable.push(s.stalled.pop())
	}
	var skipped gList
	if s.runnable.size > 1 && s.rand.next()%s.shufflePeriod == 0 {
		for range s.rand.next() % uint64(min(s.runnable.size, window)) {
			skipped.push(s.runnable.pop())
		}
	}
	s.turn.set(s.runnable.pop())
	for !skipped.empty() {
		s.runnable.push(skipped.pop())
	}
	if next := s.turn.ptr(); next != nil {
		s.digest = replayRand(s.digest.next() + uint64(next.startpc) + uint64(b.now))
		runqput(getg().m.p.ptr(), next, false)
	}
}

// replayRequeue implements Gosched. It returns false if the goroutine does not have the turn.
func (b *synctestBubble) replayRequeue(gp *g) bool {
	if b == nil || b.replay.turn.ptr() != gp {
		return false
	}
	if b.replay.stalling {
		b.replay.stalling = false
		b.replay.stalled.push(gp)
		b.replayPass(gp)
		return true
	}
	b.replayPass(gp)
	b.replay.runnable.pushBack(gp)
	b.replayPass(nil)
	return true
}

// replayYield sometimes lets other goroutines run first, as they could on other cores.
//
//go:linkname replayYield
func replayYield() {
	gp := getg()
	canYield := gp.bubble != nil && gp == gp.m.curg && gp.m.locks == 0
	if canYield && gp.bubble.replay.rand.next()%gp.bubble.replay.yieldPeriod == 0 {
		gp.bubble.replay.stalling = gp.bubble.replay.stalls
		Gosched()
	}
}
