package commands

import (
	"context"
	"net"
	"strconv"
	"strings"
	"time"

	"kahuna/internal/cluster/operator"
	"kahuna/internal/cluster/router"
	"kahuna/internal/op"
)

// Cluster provides the topology and reads from local replicas.
type Cluster interface {
	// Redirect returns the cluster address of the slot's leader, or "" if this node is the leader
	// or the leader is unknown. It is called for every command on the cluster port and must not
	// block.
	Redirect(slot uint16) string
	// Topology returns the nodes and their slots. It must not block.
	Topology() operator.Topology
	// Follows reports whether this node has a replica of the slot's partition, as leader or
	// follower. It must not block.
	Follows(slot uint16) bool
	// ReadReplicas executes ops for a session that accepts stale reads.
	ReadReplicas(ctx context.Context, s *router.ReplicaSession, ops []op.Op, whole bool) (out []op.Outcome, ok bool)
	// Staleness returns the maximum staleness of replica reads.
	Staleness() time.Duration
	// ReplicaState returns the read state of the local replica of a partition. It must not block.
	ReplicaState(partition uint32) router.ReplicaState
}

func clusterRow() Command {
	const flags = "loading stale"
	sub := []Command{
		{Name: "slots", Arity: 2, Since: "3.0.0", Complexity: linear("partitions"), parse: parseClusterSlots,
			Summary: "Return the slot ranges with the host, port and ID of their leaders. The reply always covers all slots. " +
				"After READONLY it also lists the followers."},
		{Name: "shards", Arity: 2, Since: "7.0.0", Complexity: linear("partitions"), parse: parseClusterShards,
			Summary: "Return the slots of each node, as one map of slots and nodes per node."},
		{Name: "nodes", Arity: 2, Since: "3.0.0", Complexity: linear("partitions"), parse: parseClusterNodes,
			Summary: "List the nodes in the text format of Redis Cluster. NODE LIST shows more."},
		{Name: "info", Arity: 2, Since: "3.0.0", Complexity: linear("partitions"), parse: parseClusterInfo,
			Summary: "Return the cluster's state in the format of Redis Cluster. cluster_state is ok while this node knows a " +
				"leader for every slot."},
		{Name: "status", Arity: -2, Flags: operatorFlags, Syntax: "[TRAFFIC]", Complexity: linear("replicas"), parse: parseClusterStatus,
			Summary: "Return the report of kahuna status as JSON: the verdict, nodes, partitions, operations in progress and " +
				"recent events. It needs no majority. TRAFFIC adds five minutes of command rates and latencies."},
		{Name: "myid", Arity: 2, Since: "3.0.0", parse: parseClusterMyID, Summary: "Return the ID of this node."},
		{Name: "myshardid", Arity: 2, Since: "7.2.0", parse: parseClusterMyID, Summary: "Same as CLUSTER MYID."},
		{Name: "keyslot", Arity: 3, Syntax: "key", Since: "3.0.0", Complexity: linear("bytes in the key"),
			parse:   parseClusterKeySlot,
			Summary: "Return the hash slot of a key."},
		{Name: "countkeysinslot", Arity: 3, Syntax: "slot", Since: "3.0.0", parse: parseCountKeysInSlot,
			Complexity: linear("keys in the slot"),
			Summary:    "Count the keys in a slot. Any node can answer for any slot."},
		{Name: "getkeysinslot", Arity: 4, Syntax: "slot count", Since: "3.0.0", parse: parseGetKeysInSlot,
			Complexity: linear("keys returned"),
			Summary:    "List up to count keys of a slot, in order. Any node can answer for any slot."},
		{Name: "replicas", Arity: 3, Flags: "admin " + flags, Syntax: "node-id", Since: "5.0.0", parse: parseEmptyArray,
			Summary: "Return an empty list: replication is per partition, not per node. See PARTITION LIST."},
		{Name: "slaves", Arity: 3, Flags: "admin " + flags, Syntax: "node-id", Since: "3.0.0", parse: parseEmptyArray,
			Summary: "Same as CLUSTER REPLICAS."},
		{Name: "help", Arity: 2, Since: "5.0.0", Summary: helpSummary, parse: parseHelp},
	}
	return Command{Name: "cluster", Arity: -2, Flags: flags, Since: "3.0.0",
		Summary: "Report the topology to Redis Cluster clients.", Sub: sub}
}

func clusterRows() []Command {
	const fast = "loading stale fast"
	return append(grouped("cluster", "", []Command{
		clusterRow(),
		nodeRow(),
		partitionRow(),
		backupRow(),
	}), grouped("cluster", "connection", []Command{
		{Name: "asking", Arity: 1, Flags: fast, Since: "3.0.0", parse: parseOK,
			Summary: "Accepted and ignored: slots do not migrate key by key."},
		{Name: "readonly", Arity: 1, Flags: fast, Since: "3.0.0", direct: startReplicaReads,
			Summary: "On the cluster port, let this node's replicas serve reads within one partition, at most " +
				"replica-staleness-ms-max stale. Has no effect on the main port."},
		{Name: "readwrite", Arity: 1, Flags: fast, Since: "3.0.0", direct: endReplicaReads, Summary: "Turn READONLY off."},
	})...)
}

func parseOK(*parser) request { return replyLocalOK }

// endpoint returns the address at which cluster clients reach a node. If this node has no known
// address, it uses the host to which the client connected.
func (c *call) endpoint(t *operator.Topology, index int) (host string, port int) {
	addr := t.Nodes[index].ClusterAddr
	if addr == "" && index == t.Self {
		addr = c.s.conn.Local
		if host, _, err := net.SplitHostPort(addr); err == nil && !c.s.conn.Cluster {
			addr = net.JoinHostPort(host, strconv.Itoa(c.s.h.backend.Info().ClusterPort))
		}
	}
	host, text, err := net.SplitHostPort(addr)
	if err != nil {
		return "", 0
	}
	port, _ = strconv.Atoi(text)
	return host, port
}

func parseClusterSlots(*parser) request {
	return request{local: func(c *call) {
		t := c.s.h.cluster.Topology()
		c.w.Array(len(t.Slots))
		for _, r := range t.Slots {
			nodes := []int{r.Node}
			if c.s.replicas != nil {
				nodes = append(nodes, r.Replicas...)
			}
			c.w.Array(2 + len(nodes))
			c.w.Int(int64(r.From))
			c.w.Int(int64(r.To))
			for _, index := range nodes {
				c.slotNode(&t, index)
			}
		}
	}}
}

func (c *call) slotNode(t *operator.Topology, index int) {
	host, port := c.endpoint(t, index)
	c.w.Array(4)
	c.w.BulkString(host)
	c.w.Int(int64(port))
	c.w.BulkString(t.Nodes[index].ID)
	c.w.Map(0)
}

// slotsOf returns the slot ranges of each node, in order.
func slotsOf(t *operator.Topology) [][]operator.SlotRange {
	of := make([][]operator.SlotRange, len(t.Nodes))
	for _, r := range t.Slots {
		if had := of[r.Node]; len(had) > 0 && had[len(had)-1].To+1 == r.From {
			had[len(had)-1].To = r.To
			continue
		}
		of[r.Node] = append(of[r.Node], r)
	}
	return of
}

func parseClusterShards(*parser) request {
	return request{local: func(c *call) {
		t := c.s.h.cluster.Topology()
		of := slotsOf(&t)
		c.w.Array(len(t.Nodes))
		for index, slots := range of {
			c.w.Map(2)
			c.w.BulkString("slots")
			c.w.Array(2 * len(slots))
			for _, r := range slots {
				c.w.Int(int64(r.From))
				c.w.Int(int64(r.To))
			}
			c.w.BulkString("nodes")
			c.w.Array(1)
			c.shardNode(&t, index)
		}
	}}
}

func (c *call) shardNode(t *operator.Topology, index int) {
	host, port := c.endpoint(t, index)
	health := "online"
	if unreachable(t, index) {
		health = "fail"
	}
	c.writeMap([]mapEntry{{"id", t.Nodes[index].ID}, {"port", port}, {"ip", host}, {"endpoint", host}, {"role", "master"},
		{"replication-offset", 0},
		{"health", health}})
}

// unreachable reports whether a node has stopped responding to this one.
func unreachable(t *operator.Topology, index int) bool {
	return index < len(t.Unreachable) && t.Unreachable[index]
}

func parseClusterNodes(*parser) request {
	return request{local: func(c *call) {
		t := c.s.h.cluster.Topology()
		of := slotsOf(&t)
		var b strings.Builder
		for index := range t.Nodes {
			c.nodeLine(&b, &t, index, of[index])
		}
		c.w.Verbatim("txt", b.String())
	}}
}

func (c *call) nodeLine(b *strings.Builder, t *operator.Topology, index int, slots []operator.SlotRange) {
	n := &t.Nodes[index]
	host, port := c.endpoint(t, index)
	_, bus, _ := net.SplitHostPort(n.PeerAddr)
	flags := "master"
	link := "connected"
	switch {
	case index == t.Self:
		flags = "myself,master"
	case unreachable(t, index):
		flags, link = "master,fail?", "disconnected"
	}
	if bus == "" {
		bus = "0"
	}
	epoch := strconv.FormatUint(t.Epoch, 10)
	b.WriteString(n.ID + " " + host + ":" + strconv.Itoa(port) + "@" + bus + " " + flags + " - 0 0 " + epoch + " " + link)
	for _, r := range slots {
		b.WriteString(" " + strconv.Itoa(int(r.From)))
		if r.To > r.From {
			b.WriteString("-" + strconv.Itoa(int(r.To)))
		}
	}
	b.WriteString("\n")
}

func parseClusterInfo(*parser) request {
	return request{local: func(c *call) {
		t := c.s.h.cluster.Topology()
		led, size := 0, 0
		for _, r := range t.Slots {
			if r.Led {
				led += int(r.To) - int(r.From) + 1
			}
		}
		for _, slots := range slotsOf(&t) {
			if len(slots) > 0 {
				size++
			}
		}
		state := "ok"
		if led < op.Slots {
			state = "fail"
		}
		var b strings.Builder
		for _, f := range []Field{{"cluster_state", state}, intField("cluster_slots_assigned", op.Slots), intField("cluster_slots_ok", led),
			intField("cluster_slots_pfail", 0), intField("cluster_slots_fail", op.Slots-led),
			intField("cluster_known_nodes", len(t.Nodes)), intField("cluster_size", size),
			{"replica_staleness_ms_max",
				strconv.FormatInt(c.s.h.cluster.Staleness().Milliseconds(),
					10)}, {"cluster_current_epoch", strconv.FormatUint(t.Epoch, 10)}, {"cluster_my_epoch", strconv.FormatUint(t.Epoch, 10)}} {
			b.WriteString(f.Name + ":" + f.Value + "\r\n")
		}
		c.w.Verbatim("txt", b.String())
	}}
}

func parseClusterMyID(*parser) request {
	return request{local: func(c *call) {
		t := c.s.h.cluster.Topology()
		c.w.BulkString(t.Nodes[t.Self].ID)
	}}
}

func parseClusterKeySlot(p *parser) request {
	slot := op.Slot(p.qualify(p.next()))
	return request{local: func(c *call) { c.w.Int(int64(slot)) }}
}

// takeSlotBounds consumes a slot number and returns its key range.
func takeSlotBounds(p *parser) (from, to op.Position) {
	slot := p.int()
	if slot < 0 || slot >= op.Slots {
		p.fail("ERR Invalid slot")
		return from, to
	}
	return boundsOf(uint16(slot), uint16(slot))
}

// boundsOf returns the key range of the slots first to last. A zero to means the end of the key
// space.
func boundsOf(first, last uint16) (from, to op.Position) {
	if last+1 < op.Slots {
		to.Slot = last + 1
	}
	return op.Position{Slot: first}, to
}

func parseCountKeysInSlot(p *parser) request {
	return one(p.count(takeSlotBounds(p)), replyInt)
}

func parseGetKeysInSlot(p *parser) request {
	o := op.Scan{Space: op.SpaceKey, Prefix: p.db.Prefix(), MaxBytes: pageBytesMax}
	o.From, o.To = takeSlotBounds(p)
	n := p.int()
	if n < 0 || n > pageItemsMax {
		p.fail("ERR Invalid number of keys")
	}
	o.Limit = uint32(n)
	return request{run: func(ctx context.Context, c *call) error {
		keys, err := c.firstKeys(ctx, o)
		if err != nil {
			return err
		}
		writeItems(c.w, keys)
		return nil
	}}
}

// firstKeys returns the first o.Limit keys of a scan, reading several pages if necessary.
func (c *call) firstKeys(ctx context.Context, o op.Scan) (keys [][]byte, err error) {
	for o.Limit > 0 {
		page, err := c.one(ctx, &o)
		if err != nil {
			return nil, err
		}
		for i := range page.Items {
			keys = append(keys, op.ClientName(page.Items[i].Key))
		}
		if page.Next == nil {
			break
		}
		next := o
		next.From, next.Limit = *page.Next, o.Limit-uint32(len(page.Items))
		o = next
	}
	return keys, nil
}
