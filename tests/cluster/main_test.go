package cluster

import (
	"errors"
	"flag"
	"math/rand/v2"
	"os"
	"path/filepath"
	"sync"
	"testing"

	"kahuna/tests/framework"
	"kahuna/tests/framework/netns"
)

var (
	seedFlag      = flag.Uint64("seed", 0, "of all random choices; 0: a new one")
	minutesFlag   = flag.Float64("minutes", 0, "how long faults go on; 0: a few of them, half a minute or so")
	nodesFlag     = flag.Int("nodes", 3, "of the cluster, 3 to 5")
	failoversFlag = flag.Int("failovers", 0, "how often TestFailover kills a leader and measures; 0: not at all")
	hotLockFlag   = flag.Int("hot-lock", 0, "how often TestAHotLockThroughFaults brings each of its faults; 0: not at all")
	idleFlag      = flag.Bool("idle", false, "TestIdle measures what idle partitions cost")
	partitionFlag = flag.Int("partitions", 64, "of TestIdle's cluster")
)

// root is the module's directory.
var root = filepath.Join("..", "..")

// program is the binary under test.
var program string

// depend says that a test depends on the program.
var depend = sync.OnceValue(func() error { return framework.NoteSources(root) })

func TestMain(m *testing.M) {
	flag.Parse()
	os.Exit(framework.Main(m, root, &program))
}

// newRand gives a test its random choices and prints their seed.
func newRand(t *testing.T) (*rand.Rand, uint64) {
	seed := *seedFlag
	if seed == 0 {
		seed = rand.Uint64()
	}
	t.Logf("seed %d", seed)
	return rand.New(rand.NewPCG(seed, 0)), seed
}

// launch makes a cluster of n nodes that ends with the test, or skips the test where that can't be.
func launch(t *testing.T, n int, args ...string) *framework.Cluster {
	t.Helper()
	return launchIn(t, "", n, args...)
}

// launchIn is launch with the nodes' data in a directory.
func launchIn(t *testing.T, dir string, n int, args ...string) *framework.Cluster {
	t.Helper()
	return launchWith(t, framework.ClusterConfig{Nodes: n, Args: args, Dir: dir})
}

func launchWith(t *testing.T, o framework.ClusterConfig) *framework.Cluster {
	t.Helper()
	if err := depend(); err != nil {
		t.Fatal(err)
	}
	o.Program = program
	f, err := framework.NewCluster(o)
	if errors.Is(err, netns.ErrNone) && !framework.Required() || errors.Is(err, framework.ErrNoLoop) {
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
