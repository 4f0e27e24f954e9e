package workload

import (
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tidwall/redcon"

	"kahuna/tests/bench/load"
	"kahuna/tests/bench/system"
)

const smokeCell = 200 * time.Millisecond

// runCell runs one short cell of w against addr.
func runCell(t *testing.T, name, addr string, w Workload) load.Result {
	t.Helper()
	d, err := NewDriver(name, Cluster{Addrs: []string{addr}, Keys: Keys})
	if err != nil {
		t.Fatal(err)
	}
	defer d.Close()
	if err := d.Prepare(t.Context()); err != nil {
		t.Fatal(err)
	}
	workers, err := Workers(t.Context(), d, w)
	if err != nil {
		t.Fatal(err)
	}
	plan := load.Plan{Measure: smokeCell, Grace: 5 * time.Second}
	return load.Run(t.Context(), plan, workers, load.Window{Begin: func() {}, End: func() {}})
}

func TestEveryRESPWorkloadDoesRightOperations(t *testing.T) {
	for _, name := range []string{system.Redis, system.Kahuna} {
		for _, w := range All(4) {
			if name == system.Redis && !(redisDialect{}).supports(w.Kind) {
				continue
			}
			t.Run(name+"/"+w.ID, func(t *testing.T) {
				t.Parallel()
				r := runCell(t, name, startFake(t, ""), w)
				if r.Broken != nil || r.Wrong != 0 || r.Right == 0 || r.Latency.Count() != r.Right {
					t.Errorf("%d right, %d wrong (%s), broken: %v", r.Right, r.Wrong, r.FirstWrong, r.Broken)
				}
			})
		}
	}
}

// TestErrorRepliesAreCounted shows each check a server that refuses the command it rests on.
func TestErrorRepliesAreCounted(t *testing.T) {
	cases := []struct{ system, workload, broken string }{
		{system.Redis, "get", "GET"}, {system.Kahuna, "scan", "KRANGE"},
		{system.Redis, "lock", "EVALSHA"}, {system.Redis, "seq", "INCR"},
		{system.Redis, "txn-1slot", "EXEC"}, {system.Kahuna, "txn-2slots", "MULTI"},
		{system.Kahuna, "lock", "UNLOCK"}, {system.Kahuna, "lock", "LOCK"}, {system.Kahuna, "seq", "SEQNEXT"},
		{system.Kahuna, "lock-leased", "UNLOCK"}, {system.Kahuna, "lock-fenced", "KSET"},
		{system.Redis, "get-ex", "GET"}, {system.Redis, "limiter", "EVALSHA"}, {system.Redis, "queue", "LPOP"},
		{system.Redis, "stream", "XREADGROUP"}, {system.Redis, "stream", "XACK"},
		{system.Redis, "limiter-p16", "EVALSHA"}, {system.Redis, "hot-multi", "EXEC"}, {system.Redis, "hot-multi", "INCR"},
		{system.Redis, "hot-script", "EVALSHA"}, {system.Kahuna, "invoice", "EVALSHA"}, {system.Kahuna, "asserted-multi", "LOCKASSERT"},
	}
	all := All(2)
	for _, c := range cases {
		t.Run(c.system+"/"+c.workload+"/"+c.broken, func(t *testing.T) {
			t.Parallel()
			w := all[slices.IndexFunc(all, func(w Workload) bool { return w.ID == c.workload })]
			r := runCell(t, c.system, startFake(t, c.broken), w)
			if r.Wrong == 0 || r.Right != 0 || !strings.Contains(r.FirstWrong, "ERR") {
				t.Errorf("%d right, %d wrong, first %q, broken %v", r.Right, r.Wrong, r.FirstWrong, r.Broken)
			}
		})
	}
}

func TestSetUpFailsWithAReason(t *testing.T) {
	d := newRESPDriver(Cluster{Addrs: []string{startFake(t, "SCRIPT")}}, redisDialect{})
	if _, err := Workers(t.Context(), d, Workload{Kind: Lock, Clients: 1}); err == nil || !strings.Contains(err.Error(), "ERR broken") {
		t.Errorf("got %v", err)
	}
}

func TestScanChecksTheNumberAndSizeOfValues(t *testing.T) {
	const keys, size = ScanKeys + 1, 4000
	var right load.Tally
	right.Right()
	for stored, want := range map[[2]int]bool{{keys, size}: true, {keys, size - 1}: false, {ScanKeys - 1, size}: false} {
		d := newRESPDriver(Cluster{Addrs: []string{startFake(t, "")}, Keys: stored[0], ValueBytes: stored[1]}, kahunaDialect{})
		if err := d.Prepare(t.Context()); err != nil {
			t.Fatal(err)
		}
		conn, err := d.dial(0)
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		var got load.Tally
		if err := newScanWorker(conn, newRand(0), dataKeys(keys), size).Do(&got); err != nil || reflect.DeepEqual(got, right) != want {
			t.Errorf("%d keys of %d bytes: %+v, %v", stored[0], stored[1], got, err)
		}
	}
}

func TestRightValue(t *testing.T) {
	key := []byte("key:00000001")
	value := newValue(newRand(1), key)
	if !rightValue(value, key, ValueBytes) {
		t.Error("the value written is refused")
	}
	if rightValue(value, []byte("key:00000002"), ValueBytes) || rightValue(value[:100], key, ValueBytes) || rightValue(nil, key, ValueBytes) {
		t.Error("a value of another key or size is accepted")
	}
}

func TestSlots(t *testing.T) {
	// From the Redis Cluster specification and redis-cli CLUSTER KEYSLOT.
	for key, want := range map[string]uint16{"123456789": 12739, "foo": 12182, "{foo}bar": 12182} {
		if got := slot(key); got != want {
			t.Errorf("slot(%q) = %d, want %d", key, got, want)
		}
	}
	for worker := range 20 {
		for _, p := range pairs(TxnOneSlot, worker) {
			if slot(string(p[0])) != slot(string(p[1])) || string(p[0]) == string(p[1]) {
				t.Errorf("%q: not two keys in one slot", p)
			}
		}
		for _, p := range pairs(TxnTwoSlots, worker) {
			if slot(string(p[0])) >= slots/2 || slot(string(p[1])) < slots/2 {
				t.Errorf("%q: not in different halves of the slots", p)
			}
		}
	}
}

func TestTitlesAndIDsAreUnique(t *testing.T) {
	seen := map[string]bool{}
	for _, w := range slices.Concat(All(50), Recipes(50), Contentions()) {
		if seen[w.ID] || seen[w.Title()] {
			t.Errorf("%s, %s: used twice", w.ID, w.Title())
		}
		seen[w.ID], seen[w.Title()] = true, true
	}
}

func TestOnlyClientsAtTheLeaderAvoidOtherNodes(t *testing.T) {
	leader := startFake(t, "")
	follower := serve(t, func(c redcon.Conn, _ redcon.Command) { c.WriteError("ERR not the leader") })
	for name, atLeader := range map[string]bool{system.KahunaLeader: true, system.BaselineLeader: true, system.Baseline: false} {
		d, err := NewDriver(name, Cluster{Addrs: []string{follower, leader}, Keys: 1, Leader: func() string { return leader }})
		if err != nil {
			t.Fatal(err)
		}
		// Setting up this workload sends a command on each connection.
		workers, err := Workers(t.Context(), d, Workload{Kind: Limiter, Clients: 2})
		if (err == nil) != atLeader {
			t.Errorf("%s: %v", name, err)
		}
		for _, w := range workers {
			_ = w.Close()
		}
	}
}
