package commands

import (
	"context"
	"slices"
	"strings"
	"testing"

	"kahuna/commands/command"
	"kahuna/internal/cluster/router"
	"kahuna/internal/op"
	"kahuna/txn/coord"
)

// A command that runs on the node itself ends the batch, unless nothing can tell when it runs.
func TestLocalCommandsKeepTheirPlace(t *testing.T) {
	for local, want := range map[string][]int{
		"PING": {2}, "ECHO x": {2}, "SELECT 0": {2}, "NOSUCHCOMMAND": {2},
		"PUBLISH c m": {1, 1}, "TIME": {1, 1}, "CONFIG SET notify-keyspace-events KEA": {1, 1}, "CLIENT KILL ID 99": {1, 1},
	} {
		r := newFixture(command.Limits{})
		r.client(1, 2).send(lines("SET a 1;" + local + ";SET b 1")...)
		if !slices.Equal(r.fake.calls, want) {
			t.Errorf("around %s the backend ran %v operations at a time, want %v", local, r.fake.calls, want)
		}
	}
}

// Pipelined messages stay in one batch, and so share the count of their receivers.
func TestMessagesShareABatch(t *testing.T) {
	r := newFixture(command.Limits{})
	r.Stats.SlowLog.Threshold.Store(0)
	r.client(1, 2).send(lines("SET a 1;PUBLISH c m;PUBLISH c m;PUBLISH c m")...)
	if got := r.Stats.SlowLog.Len(); got != 1 {
		t.Errorf("%d batches", got)
	}
}

func TestBatchContinuesAfterEachRun(t *testing.T) {
	r := newFixture(command.Limits{})
	r.fake.runLength = 2
	got := r.client(1, 2).send(lines("PING;INCR a;INCR a;ECHO x;LPUSH a 1;INCR a;INCR a;PING")...)
	want := "+PONG\r\n:1\r\n:2\r\n$1\r\nx\r\n-WRONGTYPE Operation against a key holding the wrong kind of value\r\n:3\r\n:4\r\n+PONG\r\n"
	if got != want {
		t.Errorf("got %q", got)
	}
}

// An uncertain write may take effect later, so nothing that was sent behind it may run.
func TestNothingFollowsAnUncertainWrite(t *testing.T) {
	for _, later := range [][]string{
		{"UNLOCK l me"}, {"GET a"}, {"MSET b 1 c 1"}, {"PUBLISH c m"}, {"LOCK l me 1000 WAIT 10"}, {"BLPOP q 1"}, {"EVAL return(1) 0"},
		{"MULTI", "SET b 1", "EXEC"}, {"KSET b 1 IFHELD l 1"},
	} {
		r := newFixture(command.Limits{})
		r.fake.runLength, r.fake.fail = 1, router.ErrUncertain
		c := r.client(1, 2)
		replies := strings.Split(c.send(lines("SET a 1;"+strings.Join(later, ";")+";PING")...), "\r\n")
		if !strings.HasPrefix(replies[0], "-UNCERTAIN") || !strings.HasSuffix(replies[len(later)], errAfterUncertain) || replies[len(later)+1] != "+PONG" {
			t.Errorf("%q: %q", later, replies)
		}
		if len(r.fake.calls) != 1 {
			t.Errorf("%q: %d calls", later, len(r.fake.calls))
		}
		r.fake.fail = nil
		if got := c.do(t, "SET a 2"); got != "+OK\r\n" {
			t.Errorf("%q: the next pipeline got %q", later, got)
		}
	}
}

// stepsAt is a backend that runs one operation at a time. From the key "hot" on, it runs all commands as steps.
type stepsAt struct {
	*fake
	offered *[]int // the number of steps in each commit
}

func (b stepsAt) RunPipelined(ctx context.Context, p *coord.Pipeline, batch coord.Batch) (out []op.Outcome, asSteps bool) {
	if first := batch.Step(0); first.Run == nil || string(first.Keys[0]) != "hot" {
		batch.Ops = batch.Ops[:1]
		return b.fake.RunPipelined(ctx, p, batch)
	}
	for i := 0; i < len(batch.Ops) && batch.Step(i).Run != nil; i++ {
		var o op.Outcome
		_, o.Err = b.transact(ctx, nil, func(tx command.Doer) (err error) {
			o.Value, err = batch.Step(i).Run(tx)
			return err
		})
		out = append(out, o)
	}
	*b.offered = append(*b.offered, len(out))
	return out, true
}

// Each command runs and is counted once, although the batch changes to steps in its middle.
func TestRestOfABatchRunsAsSteps(t *testing.T) {
	for first, want := range map[string][]int{"PING": {4}, "KSET k 1 IFHELD l 1": {4}, "CLIENT TRACKING ON": nil} {
		r, offered := newFixture(command.Limits{}), []int(nil)
		r.Backend = stepsAt{r.fake, &offered}
		c := r.listener(1, 3)
		got := c.send(lines(first + ";INCR a;ECHO x;INCR hot;INCR a;ECHO y;KDEL a IFHELD l 1;INCR hot")...)
		if !strings.HasSuffix(got, ":1\r\n$1\r\nx\r\n:1\r\n:2\r\n$1\r\ny\r\n:0\r\n:2\r\n") || !slices.Equal(offered, want) {
			t.Errorf("after %s: got %q, with %v steps instead of %v", first, got, offered, want)
		}
		if stats := c.send(lines("INFO commandstats")...); !strings.Contains(stats, "cmdstat_incr:calls=4,") {
			t.Errorf("after %s: %s", first, stats)
		}
	}
}

// A transaction that runs alone ends the pipeline too if it is uncertain.
func TestNothingFollowsAnUncertainTransaction(t *testing.T) {
	r := newFixture(command.Limits{})
	r.fake.fail = router.ErrUncertain
	got := r.client(1, 2).send(lines("KSET a 1 IFHELD l 1;KSET b 1 IFHELD l 1;SET c 1")...)
	if strings.Count(got, "-UNCERTAIN") != 1 || strings.Count(got, errAfterUncertain) != 2 {
		t.Errorf("got %q", got)
	}
}

// uncertainSteps is a Backend on which the first two steps of each call end with UNCERTAIN.
type uncertainSteps struct {
	*fake
	calls *int
}

func (b uncertainSteps) RunPipelined(ctx context.Context, p *coord.Pipeline, batch coord.Batch) ([]op.Outcome, bool) {
	if len(batch.Ops) == 1 {
		return b.fake.RunPipelined(ctx, p, batch)
	}
	*b.calls++
	return []op.Outcome{{Err: router.ErrUncertain}, {Err: router.ErrUncertain}}, true
}

// Several commands follow the uncertain ones, so that they could share a commit again.
func TestNothingFollowsUncertainSteps(t *testing.T) {
	const script = "EVAL return(redis.call('incr','n')) 0;"
	for _, later := range []string{script, "INCR n;", "MULTI;INCR n;EXEC;", "KSET n 1 IFHELD l 1;"} {
		r, calls := newFixture(command.Limits{}), 0
		c := r.client(1, 2)
		c.do(t, "SCRIPT LOAD return(redis.call('incr','n'))")
		r.Backend = uncertainSteps{r.fake, &calls}
		got := c.send(lines(script + script + strings.Repeat(later, 3) + script + "PING")...)
		if calls != 1 || strings.Count(got, "-UNCERTAIN") != 2 || strings.Count(got, errAfterUncertain) != 4 || c.do(t, "EXISTS n") != ":0\r\n" {
			t.Errorf("before %s the backend ran steps %d times, and the replies are %q", later, calls, got)
		}
	}
}
