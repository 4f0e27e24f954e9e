package proctree

import (
	"os"
	"time"
)

// Ctrl-C, or a signal to every process, reaches the job before the guardian learns of it. The leader of a step's session may
// have ended by then, and the step looks like a daemon that has forked twice. So the guardian samples the sessions in advance.

const (
	// SampleInterval is the least time between two calls of SampleSessions.
	SampleInterval = 250 * time.Millisecond
	// samplesMin samples establish a state. One is too few: it can show a daemon that is starting, or follow the signal.
	samplesMin = 2
)

// sessionSamples counts the samples in which the leader of a session has had a parent in the job, and the others.
type sessionSamples struct{ attached, detached int }

// SampleSessions adds a sample of each current session, and forgets the others. Only frequent samples identify steps,
// because a leader may have ended long before the next one. Any samples identify daemons, whose state is final.
func (p *Process) SampleSessions(frequent bool) {
	members, _ := descendantsOf(os.Getpid())
	attached := map[int]bool{}
	for _, r := range members {
		isAttachedLeader := r.pid == r.session && !r.isOrphan()
		attached[r.session] = attached[r.session] || isAttachedLeader
	}
	sessions := map[int]sessionSamples{}
	for session := range attached {
		samples := p.sessions[session]
		switch {
		case !attached[session]:
			samples.detached++
		case frequent:
			samples.attached++
		}
		sessions[session] = samples
	}
	p.sessions = sessions
}

// ObserveLate records the sessions of steps after a signal that has reached the job directly.
func (p *Process) ObserveLate() {
	for _, r := range p.recipients(nil) {
		if p.inOtherSession(r) && p.wasAttached(r) {
			p.cancellation.addLeader(r.session)
		}
	}
}

// wasAttached reports whether the leader of r's session had a parent in the job until the signal. Without enough samples,
// it assumes that if r still has the job's standard error, which daemons usually close.
func (p *Process) wasAttached(r descendant) bool {
	switch samples := p.sessions[r.session]; {
	case samples.detached >= samplesMin:
		return false
	case samples.attached >= samplesMin:
		return true
	}
	return r.writesErrorsTo(p.stderr) && !r.startedAfter(p.cancellation.latest)
}
