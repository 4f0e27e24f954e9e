// Package admin implements the commands for operators and cluster clients: CLUSTER, NODE, PARTITION
// and BACKUP.
package admin

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"net"
	"strconv"
	"strings"

	"kahuna/commands/command"
	"kahuna/commands/data"
	"kahuna/internal/cluster/operator"
	"kahuna/internal/op"
)

func clusterRow() command.Row {
	const flags = "loading stale"
	sub := []command.Row{
		{Name: "slots", Arity: 2, Since: "3.0.0", Complexity: command.Linear("partitions"), Parse: command.NoArgs(runClusterSlots),
			Summary: "Return the slot ranges with the host, port and ID of their leaders. The reply always covers all slots. " +
				"After READONLY it also lists the followers."},
		{Name: "shards", Arity: 2, Since: "7.0.0", Complexity: command.Linear("partitions"), Parse: command.NoArgs(runClusterShards),
			Summary: "Return the slots of each node, as one map of slots and nodes per node."},
		{Name: "nodes", Arity: 2, Since: "3.0.0", Complexity: command.Linear("partitions"), Parse: command.NoArgs(runClusterNodes),
			Summary: "List the nodes in the text format of Redis Cluster. On the cluster port, each reachable node has at least one " +
				"slot, unless the client has named a library other than Redisson with CLIENT SETINFO. NODE LIST shows more."},
		{Name: "info", Arity: 2, Since: "3.0.0", Complexity: command.Linear("partitions"), Parse: command.NoArgs(runClusterInfo),
			Summary: "Return the cluster's state in the format of Redis Cluster. cluster_state is ok while this node knows a " +
				"leader for every slot."},
		{Name: "status", Arity: -2, Flags: OperatorFlags, Syntax: "[TRAFFIC]", Complexity: command.Linear("replicas"), Parse: parseClusterStatus,
			Summary: "Return the report of kahuna status as JSON: the verdict, nodes, partitions, operations in progress and " +
				"recent events. It needs no majority. TRAFFIC adds five minutes of command rates and latencies."},
		{Name: "myid", Arity: 2, Since: "3.0.0", Parse: command.NoArgs(runClusterMyID), Summary: "Return the ID of this node."},
		{Name: "myshardid", Arity: 2, Since: "7.2.0", Parse: command.NoArgs(runClusterMyID), Summary: "Same as CLUSTER MYID."},
		{Name: "keyslot", Arity: 3, Syntax: "key", Since: "3.0.0", Complexity: command.Linear("bytes in the key"),
			Parse:   parseClusterKeySlot,
			Summary: "Return the hash slot of a key."},
		{Name: "countkeysinslot", Arity: 3, Syntax: "slot", Since: "3.0.0", Parse: parseCountKeysInSlot,
			Complexity: command.Linear("keys in the slot"),
			Summary:    "Count the keys in a slot. Any node can answer for any slot."},
		{Name: "getkeysinslot", Arity: 4, Syntax: "slot count", Since: "3.0.0", Parse: parseGetKeysInSlot,
			Complexity: command.Linear("keys returned"),
			Summary:    "List up to count keys of a slot, in order. Any node can answer for any slot."},
		{Name: "replicas", Arity: 3, Flags: "admin " + flags, Syntax: "node-id", Since: "5.0.0", Parse: command.ParseEmptyArray,
			Summary: "Return an empty list: replication is per partition, not per node. See PARTITION LIST."},
		{Name: "slaves", Arity: 3, Flags: "admin " + flags, Syntax: "node-id", Since: "3.0.0", Parse: command.ParseEmptyArray,
			Summary: "Same as CLUSTER REPLICAS."},
		{Name: "help", Arity: 2, Since: "5.0.0", Summary: command.HelpSummary, Parse: command.ParseHelp},
	}
	return command.Row{Name: "cluster", Arity: -2, Flags: flags, Since: "3.0.0",
		Summary: "Report the topology to Redis Cluster clients.", Sub: sub}
}

// Rows returns the rows of the package's commands.
func Rows() []command.Row {
	return command.Grouped("cluster", "", []command.Row{clusterRow(), nodeRow(), partitionRow(), backupRow()})
}

// endpoint returns the address at which cluster clients reach a node. If this node has no known
// address, it uses the host to which the client connected.
func endpoint(c *command.Call, t *operator.Topology, index int) (host string, port int) {
	addr := t.Nodes[index].ClusterAddr
	if addr == "" && index == t.Self {
		addr = c.Conn.Local
		if host, _, err := net.SplitHostPort(addr); err == nil && !c.Conn.Cluster {
			addr = net.JoinHostPort(host, strconv.Itoa(c.Backend.Info().ClusterPort))
		}
	}
	host, text, err := net.SplitHostPort(addr)
	if err != nil {
		return "", 0
	}
	port, _ = strconv.Atoi(text)
	return host, port
}

func runClusterSlots(c *command.Call) {
	c.Stats.NoteRouting() // The Go client routes by this reply on the main port.
	t := c.Cluster.Topology()
	c.W.Array(len(t.Slots))
	for _, r := range t.Slots {
		nodes := []int{r.Node}
		if c.Replicas != nil {
			nodes = append(nodes, r.Replicas...)
		}
		c.W.Array(2 + len(nodes))
		c.W.Int(int64(r.From))
		c.W.Int(int64(r.To))
		for _, index := range nodes {
			host, port := endpoint(c, &t, index)
			c.Reply(command.Array{host, port, t.Nodes[index].ID, command.Map{}})
		}
	}
}

func runClusterShards(c *command.Call) {
	t := c.Cluster.Topology()
	of := data.SlotsOf(&t)
	c.W.Array(len(t.Nodes))
	for index, slots := range of {
		var bounds command.Array
		for _, r := range slots {
			bounds = append(bounds, r.From, r.To)
		}
		c.Reply(command.Map{{"slots", bounds}, {"nodes", command.Array{shardNode(c, &t, index)}}})
	}
}

func shardNode(c *command.Call, t *operator.Topology, index int) command.Map {
	host, port := endpoint(c, t, index)
	health := "online"
	if t.IsUnreachable(index) {
		health = "fail"
	}
	return command.Map{{"id", t.Nodes[index].ID}, {"port", port}, {"ip", host}, {"endpoint", host}, {"role", "master"},
		{"replication-offset", 0},
		{"health", health}}
}

func runClusterNodes(c *command.Call) {
	// Redisson moves its subscriptions to a restarted node that claims their slots, and loses them if it has not
	// reconnected to that node yet.
	if c.Host.SeesLentSlots() && !c.InTxn {
		c.Cluster.AwaitLeaders()
	}
	t := c.Cluster.Topology()
	if c.Host.SeesLentSlots() {
		t.LendSlots()
	}
	of := data.SlotsOf(&t)
	var b strings.Builder
	for index := range t.Nodes {
		nodeLine(c, &b, &t, index, of[index])
	}
	c.W.Verbatim("txt", b.String())
}

func nodeLine(c *command.Call, b *strings.Builder, t *operator.Topology, index int, slots []operator.SlotRange) {
	n := &t.Nodes[index]
	host, port := endpoint(c, t, index)
	_, bus, _ := net.SplitHostPort(n.PeerAddr)
	flags := "master"
	link := "connected"
	switch {
	case index == t.Self:
		flags = "myself,master"
	case t.IsUnreachable(index):
		flags, link = "master,fail?", "disconnected"
	}
	fmt.Fprintf(b, "%s %s:%d@%s %s - 0 0 %d %s", n.ID, host, port, cmp.Or(bus, "0"), flags, t.Epoch, link)
	for _, r := range slots {
		b.WriteString(" " + strconv.Itoa(int(r.From)))
		if r.To > r.From {
			b.WriteString("-" + strconv.Itoa(int(r.To)))
		}
	}
	b.WriteString("\n")
}

func runClusterInfo(c *command.Call) {
	t := c.Cluster.Topology()
	led, size := t.LedSlots(), 0
	for _, slots := range data.SlotsOf(&t) {
		if len(slots) > 0 {
			size++
		}
	}
	var b strings.Builder
	for _, f := range []command.Field{{"cluster_state", t.State()}, command.IntField("cluster_slots_assigned", op.Slots), command.IntField("cluster_slots_ok", led),
		command.IntField("cluster_slots_pfail", 0), command.IntField("cluster_slots_fail", op.Slots-led),
		command.IntField("cluster_known_nodes", len(t.Nodes)), command.IntField("cluster_size", size),
		{"replica_staleness_ms_max",
			strconv.FormatInt(c.Cluster.Staleness().Milliseconds(),
				10)}, {"cluster_current_epoch", strconv.FormatUint(t.Epoch, 10)}, {"cluster_my_epoch", strconv.FormatUint(t.Epoch, 10)}} {
		b.WriteString(f.Name + ":" + f.Value + "\r\n")
	}
	c.W.Verbatim("txt", b.String())
}

func runClusterMyID(c *command.Call) {
	t := c.Cluster.Topology()
	c.W.BulkString(t.Nodes[t.Self].ID)
}

func parseClusterKeySlot(p *command.Parser) command.Request {
	slot := op.Slot(p.Qualify(p.Next()))
	return command.Request{Local: func(c *command.Call) { c.W.Int(int64(slot)) }}
}

// takeSlotBounds consumes a slot number and returns its key range.
func takeSlotBounds(p *command.Parser) (from, to op.Position) {
	slot := p.Between(0, op.Slots-1, "ERR Invalid slot")
	return data.BoundsOf(uint16(slot), uint16(slot))
}

func parseCountKeysInSlot(p *command.Parser) command.Request {
	return command.One(p.Count(takeSlotBounds(p)), command.ReplyInt)
}

func parseGetKeysInSlot(p *command.Parser) command.Request {
	o := op.Scan{Space: op.SpaceKey, Prefix: p.DB.Prefix(), MaxBytes: command.PageBytesMax}
	o.From, o.To = takeSlotBounds(p)
	o.Limit = uint32(p.Between(0, command.PageItemsMax, "ERR Invalid number of keys"))
	return command.Request{Run: func(ctx context.Context, c *command.Call) error {
		keys, err := firstKeys(ctx, c, o)
		if err != nil {
			return err
		}
		command.WriteItems(c.W, keys)
		return nil
	}}
}

// firstKeys returns the first o.Limit keys of a scan, reading several pages if necessary.
func firstKeys(ctx context.Context, c *command.Call, o op.Scan) (keys [][]byte, err error) {
	for o.Limit > 0 {
		page, err := c.One(ctx, &o)
		if err != nil {
			return nil, err
		}
		items := c.Readable(page.Items)
		for i := range items {
			keys = append(keys, op.ClientName(items[i].Key))
		}
		if page.Next == nil {
			break
		}
		next := o
		next.From, next.Limit = *page.Next, o.Limit-uint32(len(items))
		o = next
	}
	return keys, nil
}

func parseClusterStatus(p *command.Parser) command.Request {
	traffic := p.Is("TRAFFIC")
	p.End()
	return command.Request{Run: func(ctx context.Context, c *command.Call) error {
		report := c.Health.Report(ctx, traffic)
		report.ShowContendedKeys(c.Host.User().MayRead)
		if c.Host.MayRun("client|list") {
			report.ShowClients()
		}
		encoded, err := json.Marshal(report)
		return c.ReplyUnless(encoded, err)
	}}
}
