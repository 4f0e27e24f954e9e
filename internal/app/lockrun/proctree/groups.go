package proctree

import (
	"os"
	"slices"
	"syscall"
	"time"
)

// noGroup is the ID of no process group. A group from outside the PID namespace has the ID 0.
const noGroup = -1

// inCommandGroup reports whether r is in the group in which the command has started, or in one that the command leads.
func (p *Process) inCommandGroup(r descendant) bool {
	return r.group == p.sharedGroup || r.group == p.cmd.Process.Pid
}

// recipients returns the members that are not in known and can get a terminating signal, parents first. It omits
// spared daemons, and the job of a nested holder, which forwards the signal itself.
func (p *Process) recipients(known map[int]bool) []descendant {
	return p.tree.members(known, func(r descendant) bool { return isHelper(r) || p.isSpared(r) })
}

// Cancel forwards the signal of req, and records the cancellation.
func (p *Process) Cancel(req CancelRequest) {
	// The command can end the leader of a step's session as soon as it has the signal.
	before := p.commandTree()
	p.cancellation.begin(req)
	members, reached := p.signalOwnGroup(req.Signal, req.Delivered)
	if !req.Delivered && reached == noGroup { // The signal is still to be sent.
		p.cancellation.begin(req)
	}
	p.sendAll(req.Signal, members, p.inCommandGroup, reached)
	p.cancellation.observe(slices.Concat(before, members))
	if req.Delivered {
		p.ObserveLate()
	}
}

// commandTree returns at least those recipients that descend from the command. It avoids the process table if it can,
// because it delays a signal; see signalOwnGroup.
func (p *Process) commandTree() []descendant {
	if p.hasExited() {
		return p.recipients(nil)
	}
	if members, ok := subtree(p.cmd.Process.Pid); ok {
		return members
	}
	return p.recipients(nil)
}

// Forward sends s to the command's group, and resumes its stopped members. If delivered is set, the shared group has already received s.
//
// Other groups get no signal, because programs create them to keep signals away from a task or a cleanup.
// No process is stopped meanwhile, because runuser and su stop themselves when they see a child stop.
func (p *Process) Forward(s syscall.Signal, delivered bool) {
	members, reached := p.signalOwnGroup(s, delivered)
	p.sendAll(s, members, p.inCommandGroup, reached)
}

// signalOwnGroup sends s to the command's group if that needs no process table. It returns the recipients, and
// the group that has received s.
func (p *Process) signalOwnGroup(s syscall.Signal, delivered bool) (members []descendant, reached int) {
	reached = noGroup
	wholeGroup := p.cmd.SysProcAttr.Setpgid && !p.sparing
	hidden := !p.hasExited() && !inTable(p.cmd.Process.Pid)
	switch {
	case delivered:
		reached = p.sharedGroup
	case wholeGroup, hidden:
		// The process table is read afterwards. If the group has got s from elsewhere too, as under
		// systemd, a later copy would be more likely to end its cleanup.
		p.Signal(s)
		p.Signal(syscall.SIGCONT)
		reached = p.cmd.Process.Pid
	}
	return p.recipients(nil), reached
}

// sendAll sends s to the selected members, except those of the group reached, and resumes all selected ones.
//
// It prefers a signal to a whole group, which includes a child that is just being forked. That is impossible if the
// group can contain unrelated processes or spared daemons.
func (p *Process) sendAll(s syscall.Signal, members []descendant, selected func(descendant) bool, reached int) {
	singly := func(r descendant) bool {
		mixed := r.group == p.sharedGroup || p.sparing && p.inCommandGroup(r)
		reserved := r.group <= 1 // kill(2) gives 0 and -1 other meanings.
		return selected(r) && r.group != reached && (mixed || reserved)
	}
	p.sendSingly(s, members, singly)
	groups := map[int]bool{reached: true}
	for _, r := range members {
		if selected(r) && !singly(r) && !groups[r.group] {
			groups[r.group] = true
			syscall.Kill(-r.group, s)
		}
	}
	for _, r := range slices.Backward(members) {
		if selected(r) {
			r.signal(syscall.SIGCONT)
		}
	}
}

// sendSingly sends s to each selected member. Parents get s before their children, so that a script does not go on to its next step.
//
// A member can fork after the process table was read, so sendSingly reads the table again. A new process gets s
// if it started before its parent got s. A later one may be a cleanup. The parent of an orphan is
// unknown, so the last signal to any parent counts for it.
func (p *Process) sendSingly(s syscall.Signal, members []descendant, selected func(descendant) bool) {
	known, isParent := map[int]bool{}, map[int]bool{}
	sentAt := map[int]Moment{} // by PID; the entry of this process is for orphans
	survived := false          // whether a recipient can have started a cleanup
	for first := true; ; first = false {
		for _, r := range members {
			known[r.pid] = true
			isParent[r.parent] = true
		}
		sent, all, orphansUntil := false, first || !survived, sentAt[os.Getpid()]
		for _, r := range members {
			missed := all || r.startedBefore(sentAt[r.parent])
			if !missed || !selected(r) {
				continue
			}
			at, err := p.sendTo(r, s)
			if err == syscall.EPERM {
				continue
			}
			sent = true
			sentAt[r.pid] = at
			if !survived || first && isParent[r.pid] {
				orphansUntil = at
			}
			survived = survived || r.survives(s)
		}
		if !sent {
			return
		}
		sentAt[os.Getpid()] = orphansUntil
		members = p.recipients(known)
	}
}

// sendTo sends s to r. It returns the last moment until which no child of r can be a reaction to s.
func (p *Process) sendTo(r descendant, s syscall.Signal) (Moment, error) {
	if !r.ignored.has(s) {
		p.reached[r.id()] = true
	}
	at := CurrentMoment()
	err := r.signal(s)
	if !r.survives(s) {
		at = CurrentMoment()
	}
	return at, err
}

// terminateGroups sends SIGTERM to the groups of members, except the command's and those that have got it.
func (p *Process) terminateGroups(members []descendant) {
	groups := map[int]bool{}
	for _, r := range members {
		if !p.inCommandGroup(r) && p.terminated[r.group].IsZero() {
			groups[r.group] = true
			p.terminated[r.group] = time.Now()
		}
	}
	p.sendAll(syscall.SIGTERM, members, func(r descendant) bool { return groups[r.group] }, noGroup)
}

// TerminateAll sends SIGTERM to the whole job, including its daemons and nested jobs. If forwarded is set, it omits the command's group.
func (p *Process) TerminateAll(forwarded bool) {
	p.sparing = false
	members := p.recipients(nil) // read before the command can start a cleanup
	for _, r := range p.tree.members(nil, nil) {
		if r.name == GuardianName && isHelper(r) {
			r.signal(OuterLoss)
		}
	}
	if !forwarded {
		p.Forward(syscall.SIGTERM, false)
	}
	p.terminateGroups(members)
}

// TerminateOtherGroups sends SIGTERM to all leftovers outside the command's group, even if they have got it before.
func (p *Process) TerminateOtherGroups() {
	clear(p.terminated)
	p.terminateGroups(p.recipients(nil))
}

// TerminateBackground sends SIGTERM to the members of the command's group that a script has started with &, which ignore Ctrl-C.
func (p *Process) TerminateBackground() {
	p.sendSingly(syscall.SIGTERM, p.recipients(nil), func(r descendant) bool { return p.inCommandGroup(r) && r.inBackground() })
}
