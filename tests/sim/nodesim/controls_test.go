package nodesim

import (
	"context"
	"encoding/json"
	"flag"
	"os"
	"os/exec"
	"path/filepath"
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

var removeFixes = flag.Bool("remove-fixes", false, "run TestRemovedFixesAreCaught, which compiles the program once for each fix")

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
		"drain goes below three voters": {"internal/cluster/placement/drain.go", "v.s.Version < op.V9 ||", "v.s.Version <= op.V9 ||", "TestOperator$",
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
			overlay := overlayReplacing(t, filepath.Join("../../..", fix.file), fix.code, fix.instead)
			out, err := exec.Command("go", "test", "-overlay", overlay, "-count", "1", "-run", fix.test, ".").CombinedOutput()
			if err == nil || !strings.Contains(string(out), fix.sign) {
				t.Errorf("not caught: %v\n%.2000s", err, out)
			}
			t.Logf("%d seeds failed", strings.Count(string(out), "    --- FAIL"))
		})
	}
}

// overlayReplacing returns the argument of go test -overlay that replaces code in a file.
func overlayReplacing(t *testing.T, file, code, instead string) string {
	source, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	before, after, found := strings.Cut(string(source), code)
	if !found {
		t.Fatalf("%s no longer contains %q; name the code that now holds the fix", file, code)
	}
	dir := t.TempDir()
	changed, overlay := filepath.Join(dir, "changed.go"), filepath.Join(dir, "overlay.json")
	replacements, _ := json.Marshal(map[string]any{"Replace": map[string]string{file: changed}}) // Maps of strings always encode.
	for path, content := range map[string][]byte{changed: []byte(before + instead + after), overlay: replacements} {
		if err := os.WriteFile(path, content, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return overlay
}
