package recovery

import (
	"fmt"
	"slices"
	"strings"

	"kahuna/internal/cluster/backup/archive"
	"kahuna/internal/state/fsm"
)

// Report describes the outcome of a recovery.
type Report struct {
	// Lines say where each range comes from and what may be lost.
	Lines []string
}

// missing describes the parts of the cluster that have no surviving replica.
func (r *recovery) missing() (parts []string) {
	if r.meta == nil {
		parts = append(parts, "the meta group, which holds the users")
	}
	for _, rg := range r.ranges {
		if rg.replica == nil {
			parts = append(parts, rg.String()+r.placementOf(rg))
		}
	}
	return parts
}

// placementOf names the partitions of a range and their nodes, if the cluster state survives.
func (r *recovery) placementOf(rg *keyRange) string {
	if r.meta == nil {
		return ""
	}
	state := r.meta.survivor.clusterState()
	if state == nil {
		return ""
	}
	var parts []string
	for _, p := range state.Ranges {
		if !fsm.Overlap(p.From, p.To, rg.from, rg.to) {
			continue
		}
		names := slices.Clone(p.Replicas)
		for i, id := range names {
			names[i] = state.DisplayName(id)
		}
		parts = append(parts, fmt.Sprintf("partition %d on %s", p.ID, strings.Join(names, ", ")))
	}
	return " (" + strings.Join(parts, "; ") + ")"
}

func (r *recovery) report() Report {
	var lines []string
	for _, s := range r.survivors {
		lines = append(lines, s.warnings...)
	}
	for _, part := range r.missing() {
		lines = append(lines, "LOST: all of "+part+".")
	}
	for _, rg := range r.ranges.present() {
		rep := rg.replica
		line := fmt.Sprintf("Partition %d (%s) comes from %s", rep.id, rg, rep.survivor.dir)
		switch {
		case rep.complete:
			line += ". It has all acknowledged writes, unless the cluster replaced these nodes after they stopped."
		case rep.state.Last == 0:
			line += ", where it was never written. Any writes to it may be lost."
		default:
			line += fmt.Sprintf(". Writes after %s may be lost.", archive.FormatTime(rep.state.Last))
		}
		lines = append(lines, line)
	}
	if r.cut > 0 {
		lines = append(lines, fmt.Sprintf("LOST: all writes to keys and locks after %s (timestamp %d), because a range may lack its part of a later transaction. "+
			"Sequences and NOREV keys have no history and keep their newest values.",
			archive.FormatTime(r.cut), r.cut))
	}
	for _, rg := range r.unverified {
		lines = append(lines, fmt.Sprintf("UNVERIFIED: partition %d (%s) was either idle or behind after its last write, so it may lack its part of later transactions. "+
			"To drop all later writes instead, recover again with --whole-transactions.", rg.replica.id, rg))
	}
	if r.completed+r.aborted > 0 {
		lines = append(lines, fmt.Sprintf("Of the transactions in flight, %d were completed and %d were rolled back.", r.completed, r.aborted))
	}
	incomplete := r.cut > 0 || slices.ContainsFunc(r.ranges, func(rg *keyRange) bool { return rg.replica == nil || !rg.replica.complete })
	if incomplete {
		lines = append(lines, "A lock that was granted by a lost write is not held in the new cluster. Stop the old cluster's clients before they reconnect.")
	}
	return Report{Lines: lines}
}
