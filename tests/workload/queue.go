package workload

import (
	"errors"
	"strings"
	"sync"

	"kahuna/tests/checker"
)

// Queue passes jobs through two lists and a sorted set, with LMOVE, a script and ZPOPMIN. Each stage
// is served more slowly than it fills, so that the collections grow into pages. It needs a Conn.
type Queue struct {
	w                       *Workload
	pending, claimed, ready string

	mu   sync.Mutex
	jobs checker.Jobs
}

// NewQueue returns the queue workload. Its keys are outside the workload's prefix, whose change feed
// expects strings.
func NewQueue(w *Workload) *Queue {
	prefix := "jobs." + w.prefix
	q := &Queue{w: w, pending: prefix + "pending", claimed: prefix + "claimed", ready: prefix + "ready"}
	q.jobs.Stages = []checker.Stage{{Name: "LMOVE"}, {Name: "the script"}, {Name: "ZPOPMIN"}}
	return q
}

// scheduleScript moves a job from the list KEYS[1] to the sorted set KEYS[2], with the score ARGV[1].
const scheduleScript = `local job = redis.call('LPOP', KEYS[1])
if job then redis.call('ZADD', KEYS[2], ARGV[1], job) end
return job`

// Step submits jobs or takes one from a stage.
func (q *Queue) Step(c *Client) {
	switch n := c.Rng.IntN(100); {
	case n < 20:
		q.submit(c)
	case n < 55:
		q.take(c, 0, "LMOVE", q.pending, q.claimed, "LEFT", "RIGHT")
	case n < 82:
		q.take(c, 1, "EVAL", scheduleScript, 2, q.claimed, q.ready, c.Rng.IntN(1000))
	default:
		q.take(c, 2, "ZPOPMIN", q.ready)
	}
}

// submit adds jobs, some of which are long enough for a page of their own.
func (q *Queue) submit(c *Client) {
	var jobs []string
	for _, padding := range []int{100, 240, 600} {
		jobs = append(jobs, string(c.Unique("job"))+strings.Repeat("-", padding))
	}
	_, end := c.conn().Call(append([]string{"RPUSH", q.pending}, jobs...)...)
	q.mu.Lock()
	defer q.mu.Unlock()
	if c.ok(end) {
		q.jobs.Acked = append(q.jobs.Acked, jobs...)
	} else if end == Unknown {
		q.jobs.Unknown = append(q.jobs.Unknown, jobs...)
	}
}

// take runs a command that returns a job, alone or first in an array.
func (q *Queue) take(c *Client, stage int, args ...any) {
	r, end := c.conn().Call(command(args...)...)
	q.mu.Lock()
	defer q.mu.Unlock()
	s := &q.jobs.Stages[stage]
	if end == Unknown {
		s.Unknown++
	}
	if !c.ok(end) {
		return
	}
	if len(r.Parts) > 0 {
		r = r.Parts[0]
	}
	if r.Kind == '$' {
		s.Taken = append(s.Taken, r.Text)
		q.w.Count("jobs taken by "+s.Name, 1)
	}
}

// Finish reads the jobs that remain.
func (q *Queue) Finish(c *Client) error {
	replies, end := c.conn().exec(
		command("LRANGE", q.pending, 0, -1), command("LRANGE", q.claimed, 0, -1), command("ZRANGE", q.ready, 0, -1))
	if !c.ok(end) {
		return errors.New("cannot read the queues")
	}
	for i, r := range replies {
		for _, job := range r.Parts {
			q.jobs.Stages[i].Left = append(q.jobs.Stages[i].Left, job.Text)
		}
	}
	return nil
}

// Check returns the violations. A run in which no job passed all stages is one. Call it after
// Finish.
func (q *Queue) Check() []string {
	if len(q.jobs.Stages[2].Taken) == 0 {
		return []string{"queue: vacuous run: no job passed all stages"}
	}
	return checker.Queue(q.jobs)
}
