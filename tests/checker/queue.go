package checker

import "slices"

// Jobs is what clients observed of a pipeline of queues. A job enters the first stage. Taking it
// from a stage moves it atomically to the next one, or out of the pipeline after the last.
type Jobs struct {
	Acked, Unknown []string // submitted jobs, by outcome
	Stages         []Stage
}

// Stage is what clients observed of one queue.
type Stage struct {
	Name    string
	Taken   []string // the jobs that acknowledged calls returned
	Unknown int      // calls with an unknown outcome, each of which may have taken one job
	Left    []string // the jobs in the queue at the end, read in one snapshot of all stages
}

// Queue checks that no job is lost, invented or handed out twice.
func Queue(jobs Jobs) (found []string) {
	report := func(format string, args ...any) { found = append(found, violation("queue", nil, format, args...)) }
	submitted := setOf(slices.Concat(jobs.Acked, jobs.Unknown))
	arrived := setOf(jobs.Acked) // the jobs that certainly entered the stage
	for _, s := range jobs.Stages {
		for _, job := range slices.Concat(s.Taken, s.Left) {
			if arrived[job] = true; !submitted[job] {
				report("job %.40q is in %s, but was never submitted or was rejected", job, s.Name)
			}
		}
	}
	for i, s := range jobs.Stages {
		seen := map[string]bool{}
		for _, job := range slices.Concat(s.Taken, s.Left) {
			if seen[job] {
				report("job %.40q was handed out twice by %s, or is still there", job, s.Name)
			}
			seen[job] = true
		}
		for _, later := range jobs.Stages[i+1:] {
			here := setOf(s.Left)
			for _, job := range slices.Concat(later.Taken, later.Left) {
				if here[job] {
					report("job %.40q reached %s, but is still in %s", job, later.Name, s.Name)
				}
			}
		}
		var missing []string
		for job := range arrived {
			if !seen[job] {
				missing = append(missing, job)
			}
		}
		if len(missing) > s.Unknown {
			report("%d jobs left %s without being handed out, such as %.40q, but only %d calls had an unknown outcome",
				len(missing), s.Name, slices.Min(missing), s.Unknown)
		}
		for _, job := range s.Left {
			delete(arrived, job)
		}
	}
	return found
}

func setOf(all []string) map[string]bool {
	set := make(map[string]bool, len(all))
	for _, s := range all {
		set[s] = true
	}
	return set
}
