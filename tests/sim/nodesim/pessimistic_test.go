package nodesim

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"kahuna/internal/base/testutil/disktest"
	"kahuna/internal/base/testutil/longtest"
	"kahuna/internal/cluster/node"
	"kahuna/tests/framework/wire"
	"kahuna/tests/sim/fakegroup"
)

// session is a RESP connection to a healthy cluster.
type session struct {
	t    *testing.T
	conn *wire.Conn
}

func (w *world) session(i int) session {
	conn, err := w.instance(i % w.size).clients.dial()
	if err != nil {
		w.t.Fatal(err)
	}
	return session{w.t, wire.New(conn, time.Minute)}
}

// do sends the commands between " | " as a pipeline, and returns the last reply. Only CONFLICT is a valid error.
func (s session) do(format string, args ...any) (last *wire.Reply) {
	var commands [][]string
	for line := range strings.SplitSeq(fmt.Sprintf(format, args...), " | ") {
		commands = append(commands, strings.Fields(line))
	}
	err := s.conn.Send(commands...)
	for _, command := range commands {
		if err == nil {
			last, err = s.conn.Receive()
		}
		if err != nil || last.Err() != "" && !strings.HasPrefix(last.Err(), "CONFLICT ") {
			s.t.Errorf("%s: %v, %v", command, last, err)
			return &wire.Reply{}
		}
	}
	return last
}

func (s session) number(key string) int {
	n, _ := strconv.Atoi(s.do("GET %s", key).Text)
	return n
}

func (s session) token() string { return s.do("LOCK {b}fence me 3600000").Text }

// rival is a way to write a name that lockAll has locked. With three partitions, a, b and c are in different ones.
type rival struct {
	name string
	adds int // to the key a
	// write reports whether its condition was true.
	write func(s session) bool
}

func unconditional(name string, adds int, commands string) rival {
	return rival{name, adds, func(s session) bool { return s.do("%s", commands).Err() == "" }}
}

const incrementBoth = "redis.call('INCR',KEYS[1]);redis.call('INCR',KEYS[2])"

var rivals = []rival{
	unconditional("plain", 1, "INCR a"),
	unconditional("sequence", 0, "SEQNEXT invoice"),
	unconditional("pop", 0, "RPUSH outbox x | BLPOP outbox 0"),
	unconditional("pipeline in a partition", 2, "INCR a | INCR {a}free | INCR a"),
	unconditional("pipeline", 2, "INCR c | INCR a | INCR b | INCR a | INCR c"),
	unconditional("exec in a partition", 1, "MULTI | INCR {a}free | INCR a | EXEC"),
	unconditional("exec", 1, "MULTI | INCR c | INCR b | INCR a | EXEC"),
	unconditional("script in a partition", 1, "EVAL "+incrementBoth+" 2 {a}free a"),
	unconditional("script", 1, "EVAL "+incrementBoth+" 2 c a"),
	unconditional("undeclared keys", 1, "EVAL redis.call('INCR','c');redis.call('INCR','a') 0"),
	unconditional("long pipeline", 1, "INCR {a}free | INCR a"+strings.Repeat(" | INCR {a}free", 60)),
	unconditional("pipeline of three locks", 1, "INCR a | SEQNEXT invoice | SET {c}note x"),
	unconditional("stream", 0, "XADD events MAXLEN 5 * n 1"),
	{"fenced", 0, func(s session) bool { return s.do("KSET {c}note x IFHELD {b}fence %s", s.token()).Text != "" }},
	{"leased", 0, func(s session) bool {
		return s.do("KSET {c}note x LEASE %s", s.do("LEASE GRANT 3600000").Text).Text != ""
	}},
	{"optimistic", 1, func(s session) bool { return s.do("BEGIN | INCR {c}own | INCR a | COMMIT").Err() == "" }},
	{"watch in a partition", 1, func(s session) bool { return len(s.do("WATCH a | MULTI | INCR a | EXEC").Parts) > 0 }},
	{"watch", 1, func(s session) bool { return len(s.do("WATCH a | MULTI | INCR c | INCR a | EXEC").Parts) > 0 }},
	{"conditional script", 1, func(s session) bool {
		const script = "if(redis.call('GET',KEYS[2])==ARGV[1])then(redis.call)('INCR',KEYS[1]);return(redis.call('INCR',KEYS[2]))end"
		return s.do("EVAL %s 2 c a %d", script, s.number("a")).Text != ""
	}},
	{"compare and set", 1, func(s session) bool {
		old := s.number("a")
		return s.do("SET a %d IFEQ %d", old+1, old).Text == "OK"
	}},
}

const (
	lockAll = "BEGIN PESSIMISTIC | GET a | SEQNEXT invoice | RPUSH outbox x | XLEN events | GET {c}note"
	// finishAll locks one more key, which some rivals want together with a.
	finishAll = "INCR b | INCR a | COMMIT"
)

// onHealthyClusters runs a test on one partition and on three.
func onHealthyClusters(t *testing.T, writerWait time.Duration, test func(t *testing.T, w *world)) {
	t.Parallel()
	for name, seed := range map[string]uint64{"one partition": 3, "three partitions": 1} {
		t.Run(name, func(t *testing.T) {
			dir := disktest.Dir(t)
			synctest.Test(t, func(t *testing.T) {
				tune := func(_ int, cfg *node.Config) { cfg.Router.WriterWait = writerWait }
				w := newWorld(t, dir, seed, worldOptions{groups: &fakegroup.Options{}, sessions: true, tune: tune})
				defer w.close()
				w.late.drain()
				w.session(0).do("SET a 0 | SEQCREATE invoice")
				for _, r := range rivals { // This stores the scripts.
					r.write(w.session(0))
				}
				test(t, w)
			})
		})
	}
}

const turnRounds = 12

// compete runs turnRounds pessimistic transactions while each rival keeps writing, the first through the given node.
// It returns the errors of the transactions, and the number of writes that each rival has made in that time.
func (w *world) compete(first int, rivals ...rival) (conflicts []string, writes []int) {
	holder := w.session(0)
	var want atomic.Int64
	want.Store(int64(holder.number("a")))
	var done atomic.Bool
	var running sync.WaitGroup
	writes = make([]int, len(rivals))
	for i, r := range rivals {
		s := w.session(first + i)
		running.Go(func() {
			for !done.Load() {
				if r.write(s) {
					writes[i]++
					want.Add(int64(r.adds))
				}
				time.Sleep(time.Millisecond)
			}
		})
	}
	for range turnRounds {
		holder.do(lockAll)
		time.Sleep(50 * time.Millisecond)
		if err := holder.do(finishAll).Err(); err != "" {
			conflicts = append(conflicts, err)
		}
	}
	done.Store(true)
	running.Wait()
	if got, want := holder.number("a"), int(want.Load())+turnRounds-len(conflicts); got != want {
		w.t.Errorf("the counter is %d, want %d", got, want)
	}
	return conflicts, writes
}

func TestPessimisticTransactionsAndWritersTakeTurns(t *testing.T) {
	longtest.SkipIfShort(t)
	longtest.SkipIfQuick(t)
	onHealthyClusters(t, time.Second, func(t *testing.T, w *world) {
		check := func(first int, rivals ...rival) {
			conflicts, writes := w.compete(first, rivals...)
			if len(conflicts) > 0 || slices.Min(writes) < turnRounds/4 {
				t.Errorf("%d rivals from %q on node %d made %v writes; conflicts: %q", len(rivals), rivals[0].name, first, writes, conflicts)
			}
		}
		for i := range w.size * len(rivals) {
			check(i%w.size, rivals[i/w.size])
		}
		// These share commits. Conditional writes are left out, because any busy writer starves them.
		conditional := slices.IndexFunc(rivals, func(r rival) bool { return r.name == "optimistic" })
		check(0, rivals[:conditional]...)
		script := rivals[slices.IndexFunc(rivals, func(r rival) bool { return r.name == "conditional script" })]
		neighbour := unconditional("neighbour", 0, "MULTI | INCR c | INCR {b}free | EXEC")
		check(0, script, neighbour, neighbour, neighbour)
		if conflicts, _ := w.compete(1, rivals...); len(conflicts) > 0 {
			t.Errorf("beside all rivals: %q", conflicts)
		}
	})
}

// This is also the negative control of compete.
func TestWritersIgnoreLocksWithoutAWait(t *testing.T) {
	onHealthyClusters(t, 0, func(t *testing.T, w *world) {
		conflicts, _ := w.compete(0, rivals[0])
		if len(conflicts) != turnRounds || !strings.HasPrefix(conflicts[0], "CONFLICT key 'a' was changed") {
			t.Errorf("conflicts: %q", conflicts)
		}
	})
}

func TestWritersWaitForOneSecond(t *testing.T) {
	longtest.SkipIfQuick(t)
	bystanders := []string{
		"GET a", "MGET a b c", "EVAL return(redis.call('GET',KEYS[1])) 1 a", "LOCK a me 5000 | LOCKEXTEND a me 5000 | UNLOCK a me",
		"INCR c", "INCR {a}free", "INCR invoice", "EVAL " + incrementBoth + " 2 c {a}free", "MULTI | GET a | INCR c | EXEC",
		"INCR c | INCR {a}free | INCR {b}free | INCR c",
	}
	onHealthyClusters(t, time.Second, func(t *testing.T, w *world) {
		holder := w.session(0)
		for i, r := range rivals {
			var running sync.WaitGroup
			holder.do(lockAll)
			for k, commands := range bystanders {
				s := w.session(k)
				running.Go(func() {
					time.Sleep(time.Duration(100+25*k) * time.Millisecond)
					began := time.Now()
					s.do("%s", commands)
					if took := time.Since(began); took > 600*time.Millisecond {
						t.Errorf("beside %s, %s took %v", r.name, commands, took)
					}
				})
			}
			s, began := w.session(i), time.Now()
			written := r.write(s)
			if took := time.Since(began); !written || took < time.Second || took > 1500*time.Millisecond {
				t.Errorf("%s beside a hung transaction: written %t after %v", r.name, written, took)
			}
			running.Wait()
			if err := holder.do("COMMIT").Err(); !strings.Contains(err, "lock taken away by a writer") {
				t.Errorf("the hung transaction beside %s: %q", r.name, err)
			}

			holder.do(lockAll)
			running.Go(func() { r.write(s) })
			time.Sleep(850 * time.Millisecond)
			if err := holder.do(finishAll).Err(); err != "" {
				t.Errorf("the slow transaction beside %s: %s", r.name, err)
			}
			running.Wait()
		}
	})
}

func TestWaitForLocksMayExceedTheRequestTimeout(t *testing.T) {
	longtest.SkipIfQuick(t)
	onHealthyClusters(t, 20*time.Second, func(t *testing.T, w *world) {
		holder := w.session(0)
		for i, r := range rivals {
			holder.do("%s", strings.Replace(lockAll, "PESSIMISTIC", "PESSIMISTIC TIMEOUT 7000", 1))
			if !r.write(w.session(i)) {
				t.Errorf("%s has failed", r.name)
			}
			holder.do("ROLLBACK")
		}
	})
}

func TestConflictsNameTheirCauses(t *testing.T) {
	const (
		fenced  = "KSET b 1 IFHELD job TOKEN"
		renewal = "LOCKEXTEND job me 3000"
		ended   = "lock 'job' is no longer held"
	)
	onHealthyClusters(t, time.Second, func(t *testing.T, w *world) {
		for _, c := range []struct {
			modes, before, other, after, want string
		}{
			{"OPTIMISTIC", "INCR a", "INCR a", "PING", "key 'a' was changed"},
			{"OPTIMISTIC", "GET a | INCR b", "INCR a", "PING", "key 'a' was changed"},
			{"OPTIMISTIC", "SEQNEXT invoice", "SEQNEXT invoice", "PING", "sequence 'invoice' was changed"},
			{"OPTIMISTIC PESSIMISTIC", "KEYS new* | INCR b", "INCR new | DEL new", "PING", "something that the transaction has read was changed"},
			{"OPTIMISTIC PESSIMISTIC", "GET brief | INCR b", "BLPOP none 3.5", "PING", "key 'brief' has expired"},
			{"PESSIMISTIC", "INCR a", "INCR a", "PING", "key 'a' had its pessimistic lock taken away by a writer"},
			{"OPTIMISTIC PESSIMISTIC", "KGET a ASOF START | INCR b", "INCR a", "KGET a ASOF START", ""},
			{"PESSIMISTIC", "INCR a", "SET a 0 NX", "PING", ""},
			{"OPTIMISTIC PESSIMISTIC", fenced, renewal + " | INCR c", "GET {b}unchanged", ""},
			{"OPTIMISTIC PESSIMISTIC", "PING", renewal, fenced, ""},
			{"OPTIMISTIC PESSIMISTIC", fenced, "LOCK job you 3000 SHARED | UNLOCK job you", fenced, ""},
			{"OPTIMISTIC PESSIMISTIC", fenced, "PING", "UNLOCK job me", ""},
			{"OPTIMISTIC PESSIMISTIC", "KSET b 1 IFHELD job 1 | INCR c", renewal, "PING", ""},
			{"OPTIMISTIC PESSIMISTIC", fenced, "UNLOCK job me", "PING", ended},
			{"OPTIMISTIC PESSIMISTIC", fenced, "UNLOCK job me | LOCK job me 3000", "PING", ended},
			{"OPTIMISTIC PESSIMISTIC", fenced, "LOCK job you 9000 SHARED | BLPOP none 3", "PING", ended},
			{"OPTIMISTIC PESSIMISTIC", fenced, "LOCKBREAK job", "PING", ended},
			{"PESSIMISTIC", fenced, "UNLOCK job me", "LOCK job me 3000", ended},
			{"OPTIMISTIC", fenced, "UNLOCK job me", "LOCKINFO job", "lock 'job' was changed"},
		} {
			for mode := range strings.FieldsSeq(c.modes) {
				s, other := w.session(0), w.session(1)
				token := other.do("SET brief 1 PX 3000 | LOCKBREAK job | LOCK job me 3000 SHARED").Text
				fill := strings.NewReplacer("TOKEN", token, "START", s.do("BEGIN %s", mode).Text).Replace
				s.do("%s", fill(c.before))
				other.do("%s", c.other)
				got := s.do("%s | COMMIT", fill(c.after)).Err()
				if (got == "") != (c.want == "") || !strings.Contains(got, c.want) {
					t.Errorf("%s: %+v: got %q", mode, c, got)
				}
			}
		}
		older, younger := w.session(0), w.session(1)
		older.do("SELECT 2 | BEGIN PESSIMISTIC")
		younger.do("SELECT 2 | BEGIN PESSIMISTIC | INCR a")
		older.do("INCR a | COMMIT")
		if got := younger.do("COMMIT").Err(); !strings.HasPrefix(got, "CONFLICT key 'a' had its pessimistic lock taken away by an older") {
			t.Errorf("the younger transaction got %q", got)
		}
	})
}

// A woken waiter keeps its position while its pop waits for a lock.
func TestBlockedPopsKeepTheirOrderBehindALock(t *testing.T) {
	onHealthyClusters(t, 4*time.Second, func(t *testing.T, w *world) {
		var running sync.WaitGroup
		time.Sleep(10 * time.Second) // The grace period of the new leaders ends.
		for i := range 6 {
			s := w.session(i)
			running.Go(func() {
				if got := s.do("BLPOP jobs 30"); len(got.Parts) != 2 || got.Parts[1].Text != fmt.Sprint(i) {
					t.Errorf("waiter %d got %v", i, got)
				}
			})
			time.Sleep(200 * time.Millisecond)
		}
		producer, next := w.session(0), w.session(1)
		producer.do("BEGIN PESSIMISTIC | RPUSH jobs 0 1 2 3 4 5")
		running.Go(func() { next.do("BEGIN PESSIMISTIC TIMEOUT 3500 | LLEN jobs") })
		time.Sleep(100 * time.Millisecond)
		producer.do("COMMIT")
		running.Wait()
	})
}

// Writers that have waited for a lock share commits again. One at a time, they would take many seconds.
func TestManyWritersBehindAHungTransaction(t *testing.T) {
	onHealthyClusters(t, time.Second, func(t *testing.T, w *world) {
		w.session(0).do(lockAll)
		var running sync.WaitGroup
		began := time.Now()
		for i := range 300 {
			s := w.session(i)
			running.Go(func() { s.do("MULTI | INCR a | INCR b | EXEC") })
		}
		running.Wait()
		if took := time.Since(began); took > 2500*time.Millisecond {
			t.Errorf("the writes took %v", took)
		}
	})
}

// A node runs the fenced writes on one lease one at a time, except while they wait for a lock.
func TestFencedWritersWaitTogether(t *testing.T) {
	onHealthyClusters(t, time.Second, func(t *testing.T, w *world) {
		first, second := w.session(0), w.session(0)
		options := fmt.Sprint("IFHELD {b}fence ", first.token(), " LEASE ", first.do("LEASE GRANT 60000 NEAR c").Text)
		w.session(1).do(lockAll)
		var running sync.WaitGroup
		running.Go(func() { first.do("KSET a 1 %s", options) })
		time.Sleep(200 * time.Millisecond)
		began := time.Now()
		second.do("KSET {a}free 1 %s", options)
		if took := time.Since(began); took > 400*time.Millisecond {
			t.Errorf("the write of a free key took %v", took)
		}
		running.Wait()
	})
}
