package proctree

import (
	"slices"
	"syscall"
	"time"
)

const (
	// shutdownDelay is how long the guardian leaves a group alone that may be handling a signal.
	shutdownDelay = 10 * time.Second
	// cleanupDelay is how long it leaves a cleanup alone that has lost its parent, and the daemons that a step may need.
	cleanupDelay = 30 * time.Second
)

// TerminateOrphans signals the leftovers that no parent in the job can end, if they are due after a wait of this length.
func (p *Process) TerminateOrphans(waited time.Duration) {
	members := p.recipients(nil)
	readers := readersOf(members, p.inDaemonSession)
	stepsRemain := slices.ContainsFunc(members, func(r descendant) bool {
		return r.isOrphan() && !readers[r.id()] && (!p.inDaemonSession(r) || r.startedAfter(p.cancellation.latest))
	})
	for _, group := range p.orphanedGroups(members) {
		if waited >= p.delay(group, stepsRemain) {
			p.terminateGroups(group)
		}
		p.interruptDaemon(group[0])
	}
}

// orphanedGroups returns the members of each group, other than the command's, that has no parent left in the job.
func (p *Process) orphanedGroups(members []descendant) map[int][]descendant {
	groups, groupOf := map[int][]descendant{}, map[int]int{}
	for _, r := range members {
		groups[r.group] = append(groups[r.group], r)
		groupOf[r.pid] = r.group
	}
	for _, r := range members {
		parentGroup, inJob := groupOf[r.parent]
		if p.inCommandGroup(r) || inJob && parentGroup != r.group {
			delete(groups, r.group)
		}
	}
	return groups
}

// delay returns how long after the command's exit an orphaned group gets SIGTERM.
//
// The group's parent may have relayed the signal, and a second signal would end the cleanup. The
// signs of that are a leader that has ended, and a process that started during the command's shutdown.
// A daemon that has forked twice has no leader either, but it has given up the job's standard error.
func (p *Process) delay(group []descendant, stepsRemain bool) time.Duration {
	c := &p.cancellation
	isNew, hasLeader, reacted := !c.groups[group[0].group], false, false
	for _, r := range group {
		isNew = isNew && r.startedAfter(c.latest)
		hasLeader = hasLeader || r.pid == r.group
		reacted = reacted || r.startedAfter(c.earliest) && r.startedBefore(p.exitedAt)
	}
	daemon := p.inDaemonSession(group[0])
	switch {
	case isNew, daemon && stepsRemain:
		return cleanupDelay
	case c.unsignaled[group[0].group] && !hasLeader:
		return 0
	case reacted, !hasLeader && (!daemon || group[0].writesErrorsTo(p.stderr)):
		return shutdownDelay
	}
	return 0
}

// interruptDaemon passes the job's SIGINT on to the group of r, once, if that is a daemon that outlives
// SIGTERM. After SIGTERM, PostgreSQL waits for its clients without a limit.
func (p *Process) interruptDaemon(r descendant) {
	at, terminated := p.terminated[r.group]
	overdue := terminated && time.Since(at) >= shutdownDelay && !p.interrupted[r.group]
	if overdue && p.cancellation.signals.has(syscall.SIGINT) && p.inDaemonSession(r) {
		p.interrupted[r.group] = true
		p.sendAll(syscall.SIGINT, []descendant{r}, func(m descendant) bool { return m.group == r.group }, noGroup)
	}
}
