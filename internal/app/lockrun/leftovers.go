package lockrun

import (
	"os"
	"os/signal"
	"slices"
	"syscall"
)

// spareDaemons removes the command's daemons from the job, if the process table can show them.
func (p *process) spareDaemons() { p.sparing = p.adoptErr == nil && hasTable() }

// isSpared reports whether r is a daemon that spareDaemons has removed from the job. A daemon has
// left the command's session, or runs under nohup and is not handling a signal.
func (p *process) isSpared(r descendant) bool {
	otherSession := r.session != p.session && r.session != p.cmd.Process.Pid
	cleaning := p.cleaning[r.pid] == r.began
	return p.sparing && (otherSession || underNohup(r) && !cleaning)
}

// underNohup reports whether the job has made r ignore SIGHUP. A process that also ignores
// SIGTERM is more likely a step that must not be interrupted.
func underNohup(r descendant) bool {
	return r.ignored.has(syscall.SIGHUP) && !r.ignored.has(syscall.SIGTERM) && !signal.Ignored(syscall.SIGHUP)
}

// isDetached reports whether r is a spared daemon whose parent has exited.
func (p *process) isDetached(r descendant) bool {
	return r.parent == os.Getpid() && p.isSpared(r) && !isHelper(r)
}

// leftovers returns the processes for which the lock is kept after the command has exited.
func (p *process) leftovers() []descendant { return p.tree.members(nil, p.isDetached) }

// onlyDaemonsRemain reports whether descendants remain, and none of them is a leftover.
func (p *process) onlyDaemonsRemain() bool {
	if !p.sparing {
		return false
	}
	// A reading of the process table misses a leftover that forks and exits meanwhile. The next one finds its child.
	for range 2 {
		if len(p.leftovers()) > 0 {
			return false
		}
	}
	return slices.ContainsFunc(p.tree.members(nil, nil), p.isDetached)
}

// killLeftovers kills the job, but not its spared daemons.
func (p *process) killLeftovers() {
	if p.sparing {
		p.killMembers(p.isDetached)
	} else {
		p.kill()
	}
}
