package lockrun

import (
	"slices"
	"syscall"
)

// noGroup is the ID of no process group. A group from outside the PID namespace has the ID 0.
const noGroup = -1

// inCommandGroup reports whether r is in the group in which the command has started, or in one that the command leads.
func (p *process) inCommandGroup(r descendant) bool {
	return r.group == p.sharedGroup || r.group == p.cmd.Process.Pid
}

// getsForwarded reports whether forward reaches r.
func (p *process) getsForwarded(r descendant) bool {
	return p.inCommandGroup(r) || p.terminated[r.group]
}

// recipients returns the members that are not in known and can get a terminating signal, parents first. It omits
// spared daemons, and the job of a nested holder, which forwards the signal itself.
func (p *process) recipients(known map[int]bool) []descendant {
	return p.tree.members(known, func(r descendant) bool { return isHelper(r) || p.isSpared(r) })
}

// forward sends s to the command's group, and to the groups that are already being terminated. It resumes stopped
// members. If delivered is set, the shared group has already received s.
//
// Other groups get no signal, because programs create them to keep signals away from a task or a cleanup.
// No process is stopped meanwhile, because runuser and su stop themselves when they see a child stop.
func (p *process) forward(s syscall.Signal, delivered bool) {
	reached := noGroup // a group that has received s
	wholeGroup := p.cmd.SysProcAttr.Setpgid && !p.sparing
	hidden := !p.hasExited() && !inTable(p.cmd.Process.Pid)
	switch {
	case delivered:
		reached = p.sharedGroup
	case wholeGroup, hidden:
		// The process table is read afterwards. If the group has got s from elsewhere too, as under
		// systemd, a later copy would be more likely to end its cleanup.
		p.signal(s)
		p.signal(syscall.SIGCONT)
		reached = p.cmd.Process.Pid
	}
	known := map[int]bool{}
	for again := true; again; {
		members := p.recipients(known)
		for _, r := range members {
			known[r.pid] = true
		}
		members = slices.DeleteFunc(members, func(r descendant) bool { return !p.getsForwarded(r) })
		singly := p.send(s, members, reached)
		// A process that is signaled singly may have forked since the table was read. But if
		// a process survives s, a new one may be its cleanup.
		again = singly && !slices.ContainsFunc(members, func(r descendant) bool { return r.survives(s) })
	}
}

// send sends s to members, except those of the group reached, and resumes all of them. Parents get s before their
// children, so that a script does not go on to its next step.
//
// send prefers a signal to a whole group, which includes a child that is just being forked. That is impossible if the
// group can contain unrelated processes or spared daemons. send reports whether it has signaled a process singly.
func (p *process) send(s syscall.Signal, members []descendant, reached int) (singly bool) {
	groups := map[int]bool{reached: true}
	for _, r := range members {
		if r.caught.has(s) {
			p.cleaning[r.pid] = r.began
		}
		mixed := r.group == p.sharedGroup || p.sparing && p.inCommandGroup(r)
		switch {
		case groups[r.group]:
		case mixed, r.group <= 1: // kill(2) gives 0 and -1 other meanings.
			if r.signal(s) != syscall.EPERM {
				singly = true
			}
		default:
			groups[r.group] = true
			syscall.Kill(-r.group, s)
		}
	}
	for _, r := range slices.Backward(members) {
		r.signal(syscall.SIGCONT)
	}
	return singly
}

// terminateGroups sends SIGTERM to the groups of members.
func (p *process) terminateGroups(members []descendant) {
	p.send(syscall.SIGTERM, members, noGroup)
	for _, r := range members {
		p.terminated[r.group] = true
	}
}

// terminateAll sends SIGTERM to the whole job, including its daemons. If forwarded is set, it omits the groups that forward reaches.
func (p *process) terminateAll(forwarded bool) {
	p.sparing = false
	others := slices.DeleteFunc(p.recipients(nil), p.getsForwarded) // read before the command can start a cleanup
	if !forwarded {
		p.forward(syscall.SIGTERM, false)
	}
	p.terminateGroups(others)
}

// terminateOrphans sends SIGTERM once to each group, other than the command's, that has no parent left in the job.
func (p *process) terminateOrphans() {
	members := p.recipients(nil)
	groupOf, hasParent := map[int]int{}, map[int]bool{}
	for _, r := range members {
		groupOf[r.pid] = r.group
		if group, inJob := groupOf[r.parent]; inJob && group != r.group {
			hasParent[r.group] = true
		}
	}
	p.terminateGroups(slices.DeleteFunc(members, func(r descendant) bool { return p.getsForwarded(r) || hasParent[r.group] }))
}

// terminateBackground sends SIGTERM to the members of the command's group that a script has started with &, which ignore Ctrl-C.
func (p *process) terminateBackground() {
	for _, r := range p.recipients(nil) {
		if p.inCommandGroup(r) && r.inBackground() {
			p.cleaning[r.pid] = r.began
			r.signal(syscall.SIGTERM)
		}
	}
}
