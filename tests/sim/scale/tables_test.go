package scale

import (
	"cmp"
	"flag"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"testing"

	"kahuna/internal/net/rpc"
)

var (
	nodesFlag      = flag.String("nodes", "", "cluster sizes for TestTables, separated by commas")
	partitionsFlag = flag.Int("partitions-per-node", 1, "partitions per node for TestTables")
	clientsFlag    = flag.Int("clients", 16, "clients on each node for TestTables; 0 measures only the idle cluster")
)

// column holds the measurements of one cluster.
type column struct {
	nodes  int
	idle   cost
	change cost   // of one write of the cluster state
	loads  []cost // by index in workloads
}

// TestTables prints the costs of the cluster sizes in -nodes as Markdown.
func TestTables(t *testing.T) {
	if *nodesFlag == "" {
		t.Skip("needs -nodes")
	}
	var columns []column
	for size := range strings.SplitSeq(*nodesFlag, ",") {
		nodes, err := strconv.Atoi(size)
		if err != nil || nodes < 3 || nodes > 255 {
			t.Fatalf("invalid size %q in -nodes: use 3 to 255", size)
		}
		run(t, shape{nodes, nodes * *partitionsFlag}, func(c *cluster) {
			col := column{nodes: nodes, idle: c.idle(15), change: c.rewriteState()}
			for i := 0; i < len(workloads) && *clientsFlag > 0; i++ {
				// Small clusters run longer, so that the first and last batches matter less.
				col.loads = append(col.loads, c.load(workloads[i], *clientsFlag, max(8, 200/nodes)))
			}
			columns = append(columns, col)
		})
	}
	if !t.Failed() {
		printIdle(columns)
		printChange(columns)
		printLoads(columns)
	}
}

func printIdle(t table) {
	t.header("Idle, per second")
	t.row("Calls per node", func(c column) float64 { return c.idle.per(c.idle.traffic.total().calls) / float64(c.nodes) })
	t.row("Bytes per node", func(c column) float64 { return c.idle.per(c.idle.traffic.total().bytes) / float64(c.nodes) })
	t.row("Peers that a node calls", func(c column) float64 { return float64(c.idle.traffic.links()) / float64(c.nodes) })
	t.row("Calls from and to the meta leader", func(c column) float64 { return c.idle.per(c.idle.traffic.at(c.idle.metaLeader).calls) })
	t.row("Bytes from and to the meta leader", func(c column) float64 { return c.idle.per(c.idle.traffic.at(c.idle.metaLeader).bytes) })
	t.row("Log entries in the cluster", func(c column) float64 { return c.idle.per(c.idle.entries) })

	t.header("Idle, per second, by method")
	for _, kind := range t.kinds(func(c column) cost { return c.idle }) {
		all := func(c column) count { return c.idle.traffic.sum(func(f flow) bool { return f.kind == kind }) }
		meta := func(c column) count {
			return c.idle.traffic.sum(func(f flow) bool {
				return f.kind == kind && (f.from == c.idle.metaLeader || f.to == c.idle.metaLeader)
			})
		}
		t.row(methodName(kind)+": calls per node", func(c column) float64 { return c.idle.per(all(c).calls) / float64(c.nodes) })
		t.row("bytes per node", func(c column) float64 { return c.idle.per(all(c).bytes) / float64(c.nodes) })
		t.row("calls at the meta leader", func(c column) float64 { return c.idle.per(meta(c).calls) })
		t.row("bytes at the meta leader", func(c column) float64 { return c.idle.per(meta(c).bytes) })
	}
}

func printChange(t table) {
	t.header("One change of the cluster state")
	t.row("Bytes on the network", func(c column) float64 { return c.change.per(c.change.traffic.total().bytes) })
	t.row("Bytes in all logs", func(c column) float64 { return c.change.per(c.change.logBytes) })
}

func printLoads(t table) {
	if len(t[0].loads) == 0 {
		return
	}
	t.header("Per operation")
	for i, w := range workloads {
		row := func(name string, amount func(cost) int) {
			t.row(name, func(c column) float64 { return c.loads[i].per(amount(c.loads[i])) })
		}
		row(w.name+": calls", func(c cost) int { return c.traffic.total().calls })
		row("calls from and to the meta leader", func(c cost) int { return c.traffic.at(c.metaLeader).calls })
		row("bytes on the network", func(c cost) int { return c.traffic.total().bytes })
		row("log entries", func(c cost) int { return c.entries })
		row("bytes in all logs", func(c cost) int { return c.logBytes })
	}
	t.header("Calls per operation, by method")
	for i, w := range workloads {
		for _, kind := range t.kinds(func(c column) cost { return c.loads[i] }) {
			t.row(w.name+": "+methodName(kind), func(c column) float64 {
				return c.loads[i].per(c.loads[i].traffic.sum(func(f flow) bool { return f.kind == kind }).calls)
			})
		}
	}
}

// table prints Markdown with a column for each cluster.
type table []column

func (t table) header(title string) {
	fmt.Printf("\n| %s |", title)
	for _, c := range t {
		fmt.Printf(" %d nodes |", c.nodes)
	}
	fmt.Printf("\n|---|%s\n", strings.Repeat("--:|", len(t)))
}

// row prints a row unless all its values round to zero.
func (t table) row(name string, value func(column) float64) {
	line, zero := "| "+name+" |", true
	for _, c := range t {
		v := value(c)
		line, zero = line+" "+format(v)+" |", zero && v < 0.005
	}
	if !zero {
		fmt.Println(line)
	}
}

func format(v float64) string {
	switch {
	case v < 10:
		return fmt.Sprintf("%.2f", v)
	case v < 100:
		return fmt.Sprintf("%.1f", v)
	}
	digits := fmt.Sprintf("%.0f", v)
	for at := len(digits) - 3; at > 0; at -= 3 {
		digits = digits[:at] + "," + digits[at:]
	}
	return digits
}

// kinds returns the methods that any cluster called in a period.
func (t table) kinds(period func(column) cost) []byte {
	kinds := map[byte]bool{}
	for _, c := range t {
		for f := range period(c).traffic {
			kinds[f.kind] = true
		}
	}
	return slices.Sorted(maps.Keys(kinds))
}

// methodNames has the frequent methods. The numbers of Raft's are in raftgroup/codec.go.
var methodNames = map[rpc.Kind]string{
	0x01: "Raft append", 0x06: "ReadIndex", 0x07: "Raft heartbeats",
	rpc.Write: "Write", rpc.Read: "Read", rpc.ReadSnapshots: "ReadSnapshots", rpc.Timestamps: "Timestamps",
	rpc.TimestampsUnconfirmed: "TimestampsUnconfirmed", rpc.ConfirmMetaTerm: "ConfirmMetaTerm",
	rpc.NodeStatus: "NodeStatus", rpc.ClusterSummary: "ClusterSummary", rpc.RunAtLeader: "RunAtLeader",
}

func methodName(kind byte) string {
	return cmp.Or(methodNames[rpc.Kind(kind)], fmt.Sprintf("method %#02x", kind))
}
