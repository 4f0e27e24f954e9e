package proctree

import (
	"os/signal"
	"slices"
	"syscall"
	"time"
)

// survivalTime is how long a successful command must outlive a signal to count as having continued its work.
const survivalTime = time.Second

// SpareDaemons removes the command's daemons from the job, if the process table can show them.
//
// A process that started within deliveryLag of Ctrl-C can be older or newer than the signal. It counts as
// newer only if the command has survived the signal and has left no other step.
func (p *Process) SpareDaemons() {
	p.sparing = p.adoptErr == nil && hasTable()
	p.daemonsFrom = p.cancellation.earliest
	p.signalsAtExit = p.cancellation.signals
	switch {
	case p.exitedAt.since(p.daemonsFrom) < survivalTime: // What a trap starts just before it exits is a cleanup.
		p.daemonsFrom = p.exitedAt
	case len(p.leftovers()) > 0:
		p.daemonsFrom = p.cancellation.latest
	}
}

// isSpared reports whether SpareDaemons has removed r and its descendants from the job.
func (p *Process) isSpared(r descendant) bool {
	return p.sparing && (p.isDaemon(r) || p.readers[r.id()])
}

// isDaemon reports whether r is an orphan to which the cancellation does not apply.
func (p *Process) isDaemon(r descendant) bool {
	switch {
	case !r.isOrphan(), isHelper(r):
		return false
	case p.inOtherSession(r):
		return p.inDaemonSession(r)
	case p.reached[r.id()], p.stepChildren[r.id()], r.startedAfter(p.exitedAt):
		return false
	}
	inStepGroup := !p.inCommandGroup(r) && p.cancellation.groups[r.group]
	return r.startedAfter(p.daemonsFrom) && !inStepGroup || p.underNohup(r) && !p.gotSignal(r)
}

func (p *Process) inOtherSession(r descendant) bool {
	return r.session != p.session && r.session != p.cmd.Process.Pid
}

// inDaemonSession reports whether r is in another session that the signal has not affected. sudo and
// runuser also run a step in another session, but they relay the signal to its leader.
func (p *Process) inDaemonSession(r descendant) bool {
	return p.inOtherSession(r) && !p.cancellation.lostLeader(r.session)
}

// underNohup reports whether r ignores SIGHUP, and has not inherited that from the command. A process
// that also ignores SIGTERM is more likely a step that must not be interrupted.
func (p *Process) underNohup(r descendant) bool {
	inherited := p.ignoredAtExit.has(syscall.SIGHUP) || signal.Ignored(syscall.SIGHUP)
	return r.ignored.has(syscall.SIGHUP) && !r.ignored.has(syscall.SIGTERM) && !inherited
}

// gotSignal reports whether r is older than the cancellation, and does not ignore all signals up to the command's exit.
func (p *Process) gotSignal(r descendant) bool {
	return !r.startedAfter(p.cancellation.earliest) && p.signalsAtExit&^r.ignored != 0
}

// Leftovers returns the name and PID of each process for which the lock is kept after the command has exited.
func (p *Process) Leftovers() []string { return describe(p.leftovers()) }

// leftovers returns the processes for which the lock is kept after the command has exited. It records
// their children, which remain leftovers as orphans.
func (p *Process) leftovers() []descendant {
	if p.sparing {
		p.readers = readersOf(p.tree.members(nil, nil), func(r descendant) bool { return p.isDaemon(r) || p.inDaemonSession(r) && !isHelper(r) })
	}
	members := p.tree.members(nil, p.isSpared)
	for _, r := range members {
		if !r.isOrphan() && !r.startedAfter(p.exitedAt) { // isDaemon needs no record of later ones.
			p.stepChildren[r.id()] = true
		}
	}
	return members
}

// RemainingDaemons returns the name and PID of each spared process once no leftover remains, and otherwise nil.
func (p *Process) RemainingDaemons() []string {
	if !p.sparing {
		return nil
	}
	// A reading of the process table misses a leftover that forks and exits meanwhile. The next one finds its child.
	for range 2 {
		if len(p.leftovers()) > 0 {
			return nil
		}
	}
	daemons := slices.DeleteFunc(p.tree.members(nil, nil), func(r descendant) bool { return !p.isSpared(r) })
	return describe(daemons)
}

// KillLeftovers kills the job, but not its spared daemons.
func (p *Process) KillLeftovers() {
	if p.sparing {
		p.killMembers(p.isSpared)
	} else {
		p.Kill()
	}
}
