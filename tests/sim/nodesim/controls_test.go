package nodesim

import (
	"cmp"
	"context"
	"encoding/json"
	"flag"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"kahuna/internal/base/testutil/longtest"
	"kahuna/internal/op"
	"kahuna/tests/workload"
)

// buggy is a target with a planted bug.
type buggy struct {
	*target
	bug    string
	stamps []op.Timestamp // prefetched timestamps
}

// resendAfter is the time after which the buggy router resends a write.
const resendAfter = 2 * time.Millisecond

func (b *buggy) Do(o op.Op) (op.Result, workload.Outcome) {
	if b.bug == "router resends without a request id" && !o.ReadOnly() {
		return b.resend(o)
	}
	res, end := b.target.Do(o)
	if b.bug == "applied write is reported as rejected" && end == workload.Acked && b.w.load.Seen("Incr")%50 == 7 {
		return op.Result{}, workload.Rejected
	}
	return res, end
}

func (b *buggy) resend(o op.Op) (op.Result, workload.Outcome) {
	in := b.w.instance(b.i)
	if in == nil || !in.enter() {
		return op.Result{}, workload.Rejected
	}
	ctx, cancel := context.WithTimeout(in.ctx, resendAfter)
	out := in.node.Router().Do(ctx, []op.Op{o})[0]
	cancel()
	in.calls.Done()
	if out.Err == nil {
		return out.Result, workload.Acked
	}
	return b.target.Do(o)
}

func (b *buggy) Timestamps(n int) (op.Timestamp, workload.Outcome) {
	if b.bug != "TSO client serves prefetched timestamps" {
		return b.target.Timestamps(n)
	}
	const stock = 20
	if len(b.stamps) < n {
		first, end := b.target.Timestamps(stock)
		if end != workload.Acked {
			return 0, end
		}
		b.stamps = nil
		for i := range stock {
			b.stamps = append(b.stamps, first+op.Timestamp(i))
		}
	}
	first := b.stamps[0]
	b.stamps = b.stamps[n:]
	return first, workload.Acked
}

func (b *buggy) Atomic(ops []op.Op) ([]op.Result, workload.Outcome) {
	if b.bug != "transactions are not isolated" {
		return b.target.Atomic(ops)
	}
	var results []op.Result
	for i, o := range ops {
		res, end := b.target.Do(o)
		if end != workload.Acked && i > 0 {
			return nil, workload.Unknown
		}
		if end != workload.Acked {
			return nil, end
		}
		results = append(results, res)
	}
	return results, workload.Acked
}

// The checkers find each planted bug in an ordinary run.
func TestBugsAreCaught(t *testing.T) {
	longtest.SkipIfShort(t)
	for bug, sign := range map[string]string{
		"TSO client serves prefetched timestamps": "timestamps: a later request received smaller numbers",
		"router resends without a request id":     "counters: ",
		"applied write is reported as rejected":   "",
		"transactions are not isolated":           "the balances sum to ",
	} {
		t.Run(bug, func(t *testing.T) {
			t.Parallel()
			var found string
			run := mixedRun{faults: 2, wrap: func(t *target) workload.Target { return &buggy{target: t, bug: bug} }}
			for seed := range uint64(30) { // a bug need not show in every run
				w, err := run.simulate(t, seed+1)
				if err != nil {
					t.Fatal(err)
				}
				found = strings.Join(w.check(t.TempDir()), "\n")
				if found != "" && strings.Contains(found, sign) {
					t.Logf("caught with seed %d", seed+1)
					return
				}
			}
			t.Errorf("not caught; found: %.1000s", found)
		})
	}
}

var removeFixes = flag.Bool("remove-fixes", false, "run the tests TestRemovedFixes..., which compile the simulator without its fixes")

// The default runs find the bugs that a target cannot plant, because they lie inside a node. Each is
// planted by compiling the simulator with other code in place of its fix.
func TestRemovedFixesAreCaught(t *testing.T) {
	if !*removeFixes {
		t.Skip("skipped without -remove-fixes")
	}
	for bug, fix := range map[string]struct{ file, code, instead, test, sign string }{
		"cached read returns an earlier version of a pipeline": {"mvcc/pipeline.go", "\tw.Batch = current\n", "", "TestContention/^1$", " violations:"},
		"late wait takes effect after its reply": {"internal/cluster/wait/lock_call.go", "shipper.Cancel(ctx, id, request, until)",
			"op.Result{}, fmt.Errorf(\"%w at %v\", partition.ErrNotLeader, until)", "TestLockChanges", "no request explains the grant"},
		"commit does not check its holds": {"txn/commit/validate.go", "len(holds) == 0", "true", "TestAssertions", "outside the hold"},
		"abandoned wait keeps its lock":   {"locks/barrier.go", "o.Since < barrier.TS", "false", "TestLockChanges", "has the lasting hold"},
		"bundle waits for its slowest part": {"internal/base/bundle/receiver.go", "\tcase <-p.lag.C:\n", "", "TestPartitionsShareWorkNotFate",
			"the victim has delayed"},
		"round waits for a straggler": {"internal/base/round/turn.go", "t.stragglers[partition] > 0", "false", "TestPartitionsShareWorkNotFate",
			"the victim has delayed"},
		"renewal waits for the round": {"internal/base/round/round.go", "!s.urgent && ", "", "TestPartitionsShareWorkNotFate",
			"the victim has delayed *op.LockExtend"},
		"drain goes below three voters": {"internal/cluster/placement/drain.go", "v.active < 2 {", "true {", "TestOperator$",
			"the cluster has not served"},
		"drained node is no last resort": {"internal/cluster/placement/drain.go", "works && v.alive < tolerantVoters", "works && false", "TestOperator$",
			"the cluster has not served"},
		"voter is removed beside a hung disk": {"raftgroup/membership.go", "case 2*stored > remaining:", "case true:", "TestOperator$",
			"the cluster has not served"},
		"dead member keeps its vote": {"internal/cluster/placement/metavoters.go", "case p.mayDropDead(g):", "case false:", "TestOperator$",
			"until the cluster tolerates a failure"},
		"corrected address is not announced": {"internal/cluster/membership/watch.go", "\tm.tellMembers(ctx)\n", "", "TestOperator$",
			"until kahuna status --wait returns"},
		"wait ends during a removal": {"internal/cluster/status/health/report.go", "append(reasons, r.departures()...)", "reasons", "TestOperator$",
			"the cluster has not served"},
	} {
		t.Run(bug, func(t *testing.T) {
			overlay := overlayReplacing(t, replacement{fix.file, fix.code, fix.instead})
			out, err := exec.Command("go", "test", "-overlay", overlay, "-count", "1", "-run", fix.test, ".").CombinedOutput()
			if err == nil || !strings.Contains(string(out), fix.sign) {
				t.Errorf("not caught: %v\n%.2000s", err, out)
			}
			t.Logf("%d seeds failed", strings.Count(string(out), "    --- FAIL"))
		})
	}
}

// removedVariable lists what a simulator that was built with announcementSwitches does not announce.
const removedVariable = "REMOVED_ANNOUNCEMENTS"

// announcementSwitches make the announcement of each kind of operation, and each floor, depend on removedVariable. They
// also remove the state machine's assertion, which would fail before a client gets a wrong answer.
var announcementSwitches = []replacement{
	{"internal/guard/announce.go", `"slices"`, `"fmt"; "os"; "slices"; "strings"`},
	{"internal/guard/announce.go", "func (a announcer) add(o op.Op) {\n", `
		var removed = strings.Fields(os.Getenv("` + removedVariable + `"))
		func Removed(name string) bool { return slices.Contains(removed, name) }
		func (a announcer) add(o op.Op) {
			if Removed(strings.TrimPrefix(fmt.Sprintf("%T", o), "*op.")) { return }
		`},
	{"internal/cluster/tso/oracle.go", "o.announced.RaiseFloor(l.highWater)", `if !guard.Removed("NewOracle") { o.announced.RaiseFloor(l.highWater) }`},
	{"internal/cluster/tso/oracle.go", "Everything: true", `Everything: !guard.Removed("FastPath")`},
	{"internal/state/fsm/applier.go", "a.assertAnnounced(o)", "a.rewrites = nil"},
}

// The checker of the workload Guards finds a wrong answer if an announcement or a floor is missing. All rows share one build.
//
// LockExtend and LockExpire are removed together. Without LockExpire, a fact still ends at half of its hold's time, or with
// the LockExtend that has shortened it. Without LockExtend, a write can pass only between the end of the shortened time and
// the LockExpire, and no version shows when that time has ended. Effects has no row, because a transaction at the leader
// changes no lock or lease.
func TestRemovedFixesOfGuardsAreCaught(t *testing.T) {
	if !*removeFixes {
		t.Skip("skipped without -remove-fixes")
	}
	simulator := filepath.Join(t.TempDir(), "nodesim.test")
	build := exec.Command("go", "test", "-overlay", overlayReplacing(t, announcementSwitches...), "-c", "-o", simulator, ".")
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	for _, row := range []struct{ removed, test, sign string }{
		{"LockAcquire", "TestGuards", "outside its hold"},
		{"LockRenew", "TestGuards", "outside its hold"},
		{"LockRelease", "TestGuards", "outside its hold"},
		{"LockExtend LockExpire", "TestGuards", "outside its hold"},
		{"LockBreak", "TestGuards", "outside its hold"},
		{"LeaseRelease", "TestGuards", "outside its hold"},
		{"LeaseSeal", "TestGuards", "outlives lease"},
		{"LeaseDelete", "TestGuards", "follows the end of its lease"},
		{"LeaseDetach", "TestGuards", "outlives lease"},
		{"LeaseRenew", "TestGuards", "follows an adoption"},
		{"Multi", "TestGuards", "guards: "},
		{"Prepare", "TestGuards", "guards: "},
		{"CommitMulti", "TestGuards", "guards: "},
		{"Prewrite", "TestGuards", "guards: "},
		{"PrewriteSince", "TestGuards", "guards: "},
		{"NewOracle", "TestGuards", "guards: "},
		{"FastPath", "TestGuards", "guards: "},
	} {
		t.Run(row.removed, func(t *testing.T) {
			var out []byte
			for seed := 1; seed <= 20; seed++ { // A bug need not show in every run.
				run := exec.Command(simulator, "-test.run", row.test+"$", "-seed", strconv.Itoa(seed))
				run.Env = append(os.Environ(), removedVariable+"="+row.removed)
				out, _ = run.CombinedOutput() // The output shows why it has failed.
				if strings.Contains(string(out), row.sign) {
					t.Logf("caught with seed %d", seed)
					return
				}
			}
			t.Errorf("not caught:\n%.2000s", out)
		})
	}
}

// replacement replaces the first occurrence of code in a file of the repository.
type replacement struct{ file, code, instead string }

// overlayReplacing returns the argument of go test -overlay that makes the replacements, in their order.
func overlayReplacing(t *testing.T, replacements ...replacement) string {
	dir, copies := t.TempDir(), map[string]string{}
	write := func(name string, content []byte) string {
		path := filepath.Join(dir, name)
		if err := os.WriteFile(path, content, 0o600); err != nil {
			t.Fatal(err)
		}
		return path
	}
	for i, r := range replacements {
		file := filepath.Join("../../..", r.file)
		source, err := os.ReadFile(cmp.Or(copies[file], file))
		if err != nil {
			t.Fatal(err)
		}
		before, after, found := strings.Cut(string(source), r.code)
		if !found {
			t.Fatalf("%s no longer contains %q; name the code that now holds the fix", r.file, r.code)
		}
		copies[file] = write(strconv.Itoa(i)+".go", []byte(before+r.instead+after))
	}
	overlay, _ := json.Marshal(map[string]any{"Replace": copies}) // Maps of strings always encode.
	return write("overlay.json", overlay)
}
