package cluster

import (
	"cmp"
	"errors"
	"flag"
	"math/rand/v2"
	"os"
	"path/filepath"
	"sync"
	"testing"

	"kahuna/tests/chaos/round"
	"kahuna/tests/framework"
	"kahuna/tests/framework/nemesis"
)

var (
	seedFlag     = flag.Uint64("seed", 0, "random seed (default: a random one)")
	nodesFlag    = flag.Int("nodes", 3, "number of nodes, 3 to 5")
	holdFlag     = flag.Duration("hold", 0, "how long TestImpairments holds each fault; 0 skips it")
	boundsFlag   = flag.Bool("bounds", true, "let TestImpairments check the bounds on time and rate, which need an idle machine")
	recoveryFlag = flag.Int("recovery", 0, "how often TestRecovery measures each fault; 0 skips it")
	programFlag  = flag.String("program", "", "test this `binary` instead of the current tree")
	etcdFlag     = flag.String("etcd", "", "compare with this `binary` in TestRecovery (default: build tests/bench/etcd)")
	hotLockFlag  = flag.Int("hot-lock", 0, "how often TestHotLock injects each fault; 0 skips it")
)

// root is the module's directory.
var root = filepath.Join("..", "..")

// program is the binary under test.
var program string

// depend makes the test cache depend on the binary's sources.
var depend = sync.OnceValue(func() error { return framework.NoteSources(root) })

func TestMain(m *testing.M) {
	flag.Parse()
	if *programFlag != "" {
		program = *programFlag
		os.Exit(m.Run())
	}
	os.Exit(framework.Main(m, root, &program))
}

// newRand returns the test's random source and logs its seed.
func newRand(t *testing.T) (*rand.Rand, uint64) {
	seed := *seedFlag
	if seed == 0 {
		seed = rand.Uint64()
	}
	t.Logf("seed %d", seed)
	return rand.New(rand.NewPCG(seed, 0)), seed
}

// runRound injects a fault into a round whose clients are running, and ends the test if the round fails.
func runRound(t *testing.T, r *round.Round, fault nemesis.Fault) {
	t.Helper()
	defer r.Close()
	kept := filepath.Join(os.TempDir(), "kahuna-cluster-failed")
	if err := r.Run(kept, func() error { return r.Inject(fault) }); err != nil {
		t.Fatalf("%s: %v\nto repeat, pass the logged seed as -seed\nhistory in %s (%v)\n%s", fault.Name, err, kept, r.Save(kept), r.Logs())
	}
	t.Logf("%d operations checked: %s", r.Load.Checked(), r.Load.Counts())
}

// launchWith starts a cluster for the test.
func launchWith(t *testing.T, o framework.ClusterConfig) *framework.Cluster {
	t.Helper()
	if err := depend(); err != nil {
		t.Fatal(err)
	}
	o.Program = cmp.Or(o.Program, program)
	f, err := framework.NewCluster(o)
	if errors.Is(err, framework.ErrNoLoop) {
		t.Skip(err)
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := f.Close(); err != nil {
			t.Error(err)
		}
	})
	return f
}
