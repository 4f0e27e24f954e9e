package workload

import (
	"errors"
	"slices"
	"strconv"
	"sync"

	"kahuna/tests/checker"
	"kahuna/tests/framework/wire"
)

// Journal makes all clients contend for four keys in different partitions, so that they share commits. A
// transaction appends an entry to a list and numbers it in three ways: by a counter, by a sequence, and by the
// lengths of that list and of a second one, to which LMOVE moves the entries. It needs Conns.
type Journal struct {
	w                            *Workload
	counter, sequence, inbox, to string

	mu      sync.Mutex
	history checker.JournalHistory
	jobs    checker.Jobs
}

// NewJournal returns the journal workload. Its keys are outside the workload's prefix, whose change feed expects
// strings. Their hash tags are in different quarters of the slots.
func NewJournal(w *Workload) *Journal {
	prefix := "journal." + w.prefix
	j := &Journal{w: w, counter: prefix + "{a}counter", sequence: prefix + "{b}sequence", inbox: prefix + "{c}inbox", to: prefix + "{d}moved"}
	j.jobs.Stages = []checker.Stage{{Name: "the journal's inbox"}, {Name: "the journal's moved entries"}}
	return j
}

// journalScript takes the entry and then the keys that it does not declare. It reads the counter before it writes
// it, and only reads the second list.
const journalScript = `local k = {unpack(KEYS)}
for i = 2, #ARGV do k[#k+1] = ARGV[i] end
local n = (redis.call('GET', k[1]) or 0) + 1
redis.call('SET', k[1], n)
return {n, redis.call('SEQNEXT', k[2]), redis.call('RPUSH', k[3], ARGV[1]), redis.call('LLEN', k[4])}`

// The forms of a journal call.
const (
	journalExec       = "MULTI"
	journalDeclared   = "script"
	journalUndeclared = "script with undeclared keys"
	journalMove       = "LMOVE"
)

var journalForms = []string{journalExec, journalDeclared, journalUndeclared, journalMove}

// journalCall is one transaction of a pipeline.
type journalCall struct {
	form, entry string
	order       []int // the index in the reply of the counter, the sequence and the two lengths
	last        int   // the index of its last command in the pipeline
}

// draw returns a random call and its commands.
func (j *Journal) draw(c *Client) (journalCall, [][]string) {
	call := journalCall{form: journalForms[c.Rng.IntN(len(journalForms))], entry: string(c.Unique("e")), order: []int{0, 1, 2, 3}}
	keys := []string{j.counter, j.sequence, j.inbox, j.to}
	declared := len(keys)
	switch call.form {
	case journalMove:
		return call, [][]string{{"LMOVE", j.inbox, j.to, "LEFT", "RIGHT"}}
	case journalExec:
		call.order = c.Rng.Perm(len(keys))
		body := make([][]string, len(keys))
		for i, args := range [][]string{{"INCR", j.counter}, {"SEQNEXT", j.sequence}, {"RPUSH", j.inbox, call.entry}, {"LLEN", j.to}} {
			body[call.order[i]] = args
		}
		return call, slices.Concat([][]string{{"MULTI"}}, body, [][]string{{"EXEC"}})
	case journalUndeclared:
		declared = c.Rng.IntN(len(keys))
	}
	return call, [][]string{slices.Concat(command("EVAL", journalScript, declared), keys[:declared], []string{call.entry}, keys[declared:])}
}

// JournalClients is the number of clients that keeps the journal contended.
const JournalClients = 10

// Step sends one call or a pipeline of them.
func (j *Journal) Step(c *Client) {
	calls := make([]journalCall, 1)
	if c.Rng.IntN(5) == 0 {
		calls = make([]journalCall, 2+c.Rng.IntN(5))
	}
	var commands [][]string
	for i := range calls {
		call, more := j.draw(c)
		commands = append(commands, more...)
		call.last = len(commands) - 1
		calls[i] = call
	}
	conn, began := c.conn(), j.w.Now()
	replies, end := conn.send(commands...)
	returned := j.w.Now()

	j.mu.Lock()
	defer j.mu.Unlock()
	var appends, moves []checker.JournalCall
	inbox, worst := &j.jobs.Stages[0], end
	for _, call := range calls {
		outcome, seen := end, checker.JournalCall{Call: began, Return: returned, Entry: call.entry}
		if call.last < len(replies) {
			outcome = call.accept(conn, replies[call.last], &seen)
		}
		worst = min(worst, outcome)
		switch {
		case outcome == Rejected:
			j.w.Count("rejected", 1)
		case outcome == Unknown && call.form == journalMove:
			inbox.Unknown++
		case outcome == Unknown:
			j.jobs.Unknown = append(j.jobs.Unknown, call.entry)
		case call.form != journalMove:
			j.jobs.Acked, appends = append(j.jobs.Acked, seen.Entry), append(appends, seen)
		case seen.Entry != "":
			inbox.Taken, moves = append(inbox.Taken, seen.Entry), append(moves, seen)
		}
		switch outcome {
		case Unknown:
			j.w.Count("unknown", 1)
		case Acked:
			j.w.Count("journal calls", 1)
			j.w.countAck(conn.Name(), "journal calls by "+call.form)
		}
	}
	j.history.Appends, j.history.Moves = append(j.history.Appends, appends), append(j.history.Moves, moves)
	c.ok(worst)
}

// accept returns the outcome that a reply implies, and stores its content in seen.
func (call *journalCall) accept(conn *Conn, r *wire.Reply, seen *checker.JournalCall) Outcome {
	if outcome := conn.classify("journal "+call.form, r); outcome != Acked {
		return outcome
	}
	if call.form == journalMove {
		seen.Entry = r.Text // empty if the inbox was
		return Acked
	}
	if len(r.Parts) != len(call.order) || slices.ContainsFunc(r.Parts, func(p *wire.Reply) bool { return p.Kind != ':' }) {
		conn.w.Fail("%s: journal %s returned %s", conn.name, call.form, r)
		return Unknown
	}
	number := func(i int) int64 { return r.Parts[call.order[i]].Int }
	seen.Numbers = []int64{number(0), number(1), number(2) + number(3)}
	return Acked
}

// Finish reads all four keys in one transaction.
func (j *Journal) Finish(c *Client) error {
	replies, end := c.conn().exec(command("LRANGE", j.inbox, 0, -1), command("LRANGE", j.to, 0, -1),
		command("GET", j.counter), command("SEQGET", j.sequence))
	if !c.ok(end) {
		return errors.New("cannot read the journal")
	}
	stages := j.jobs.Stages
	for i := range stages {
		for _, entry := range replies[i].Parts {
			stages[i].Left = append(stages[i].Left, entry.Text)
		}
	}
	j.history.Entries = slices.Concat(stages[1].Left, stages[0].Left)
	count, _ := strconv.ParseInt(replies[2].Text, 10, 64) // 0 for anything else, which the checker reports
	j.history.Counts = []int64{count, 0}
	if !replies[3].Nil() {
		j.history.Counts[1] = replies[3].Field("last").Int
	}
	return nil
}

// Check returns the violations. Call it after Finish.
func (j *Journal) Check() []string {
	return append(checker.Queue(j.jobs), checker.Journal(j.history)...)
}

// SharedCommits names the counter of the commits that several nodes have shared. The harness counts them.
const SharedCommits = "shared commits"

// Minimums returns what a run on that many partitions must have exercised.
func (j *Journal) Minimums(partitions int) Counts {
	minimums := Counts{"journal calls": 1}
	for _, form := range journalForms {
		minimums["journal calls by "+form] = 1
	}
	if partitions > 1 {
		minimums[SharedCommits] = 1
	}
	return minimums
}
