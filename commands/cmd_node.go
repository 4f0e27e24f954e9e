package commands

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"slices"
	"strings"

	cluster "kahuna/internal/cluster/node"
	"kahuna/internal/cluster/placement"
	"kahuna/internal/cluster/router"
	"kahuna/internal/op"
	"kahuna/internal/state/fsm"
)

// Operators is what NODE and PARTITION stand on. *cluster.Node is it. Nodes are given by id, name, or the beginning of one.
type Operators interface {
	Overview(ctx context.Context) (*cluster.Overview, error)
	Drain(ctx context.Context, node string, off bool) error
	Leave(ctx context.Context, node string) error
	Lead(ctx context.Context, partition uint32, node string) error
	Move(ctx context.Context, partition uint32, from, to string) error
	Split(ctx context.Context, partition uint32, at *op.Position) (child uint32, err error)
	Merge(ctx context.Context, partition, neighbour uint32) (left uint32, err error)
	SetReplication(ctx context.Context, partition uint32, replicas int) error // 0: the cluster's
	// Save makes the store of this node durable.
	Save(ctx context.Context) error
}

// operatorFlags are those of NODE and PARTITION. They are not for transactions: what they change is not in one.
const operatorFlags = "admin noscript no_multi loading stale"

func nodeRow() Command {
	return operatorRow("node", "Manage the nodes of the cluster. Identify a node by its ID or name, or by a prefix of either.", []Command{
		{Name: "list", Arity: 2, Summary: "List nodes with status, reachability and partition counts. Removed nodes come last.", parse: parseNodeList},
		{Name: "info", Arity: 3, Syntax: "node", Summary: "Describe one node. For a draining node, also show the progress and what blocks it.", parse: parseNodeInfo},
		{Name: "drain", Arity: -3, Syntax: "node [OFF]", Summary: "Move leaderships and then replicas off a node so that it can be stopped. OFF cancels a drain or a pending NODE LEAVE.", parse: parseNodeDrain},
		{Name: "leave", Arity: 3, Syntax: "node", Summary: "Drain a node, whether it is up or down, and then remove it permanently. Fails if a partition would lose its quorum.", parse: parseNodeLeave},
		{Name: "join", Arity: 2, Summary: "Print the command line for adding a node. Replace the upper-case placeholders.", parse: parseNodeJoin},
		{Name: "help", Arity: 2, Summary: helpSummary, parse: parseHelp},
	})
}

func operatorRow(name, summary string, sub []Command) Command {
	for i := range sub {
		sub[i].Flags, sub[i].Complexity = operatorFlags, cmp.Or(sub[i].Complexity, "O(N) where N is the number of replicas")
	}
	return Command{Name: name, Arity: -2, Flags: operatorFlags, Summary: summary, Sub: sub}
}

// operate is a request to an operator's command.
func operatorRequest(p *parser, run func(ctx context.Context, c *call, o Operators) error) request {
	p.end()
	return request{run: func(ctx context.Context, c *call) error {
		return run(ctx, c, c.s.h.operators)
	}}
}

// ordered answers OK for what was done.
func (c *call) ordered(err error) error {
	if err == nil {
		c.w.SimpleString("OK")
	}
	return err
}

func parseNodeDrain(p *parser) request {
	node := string(p.next())
	off := p.is("OFF")
	return operatorRequest(p, func(ctx context.Context, c *call, o Operators) error { return c.ordered(o.Drain(ctx, node, off)) })
}

func parseNodeLeave(p *parser) request {
	node := string(p.next())
	return operatorRequest(p, func(ctx context.Context, c *call, o Operators) error { return c.ordered(o.Leave(ctx, node)) })
}

// parseNodeJoin answers with the addresses of all members that answer: any of them may be gone when the new node starts.
func parseNodeJoin(p *parser) request {
	return operatorRequest(p, func(ctx context.Context, c *call, o Operators) error {
		all, err := o.Overview(ctx)
		if err != nil {
			return err
		}
		var peers []string
		for i := range all.State.Nodes {
			if n := &all.State.Nodes[i]; n.Status == placement.Active && all.Live(n.ID) {
				peers = append(peers, n.PeerAddr)
			}
		}
		if len(peers) == 0 {
			return fmt.Errorf("%w: no active node is reachable for a new node to join", router.ErrTryAgain)
		}
		c.w.BulkString("kahuna server --data-dir DIRECTORY" + c.s.h.joinFlags(peers) + " --join " + strings.Join(peers, ","))
		return nil
	})
}

// joinFlags are what a new node needs beside its directory. Where the others are on loopback it is on the same machine, and needs ports of
// its own; else it has to be reached by them. It has to prove as they do that it belongs to the cluster.
func (h *Handler) joinFlags(peers []string) (flags string) {
	far := func(addr string) bool {
		host, _, _ := net.SplitHostPort(addr)
		return !net.ParseIP(host).IsLoopback() // a name is none
	}
	near := !slices.ContainsFunc(peers, far)
	flags = " --advertise-host HOST"
	if near {
		flags = " --listen 127.0.0.1:0 --cluster-listen 127.0.0.1:0 --peer-listen 127.0.0.1:0 --admin-listen 127.0.0.1:0"
	}
	for _, s := range h.allSettings() {
		switch s.Name {
		case "listen", "cluster-listen", "peer-listen":
			if _, port, _ := net.SplitHostPort(s.Value); !near {
				flags += " --" + s.Name + " :" + port
			}
		case "cluster-secret-file", "peer-tls-cert-file", "peer-tls-key-file", "peer-tls-ca-file":
			if s.Value != "" {
				flags += " --" + s.Name + " " + s.Value
			}
		}
	}
	return flags
}

func parseNodeList(p *parser) request {
	return operatorRequest(p, func(ctx context.Context, c *call, o Operators) error {
		all, err := o.Overview(ctx)
		if err != nil {
			return err
		}
		nodes := all.State.Nodes
		c.w.Array(len(nodes))
		for _, left := range []bool{false, true} {
			for i := range nodes {
				if (nodes[i].Status == placement.Left) == left {
					c.nodeMap(all, &nodes[i], nil)
				}
			}
		}
		return nil
	})
}

// nodeMap writes what NODE LIST tells of a node, and more.
func (c *call) nodeMap(all *cluster.Overview, n *placement.Node, more []detail) {
	leads, follows := groupsOf(all, n.ID)
	fields := []detail{{"id", n.ID}, {"name", n.Name}, {"status", n.Status.String()}, {"answers", yesNo(all.Live(n.ID))}, {"zone", n.Zone},
		{"client-address", n.ClientAddr}, {"cluster-address", n.ClusterAddr}, {"peer-address", n.PeerAddr}, {"meta", metaRole(all, n.ID)},
		{"leads", len(leads)}, {"follows", len(follows)}}
	c.details(append(append(fields, nodeFigures(all, n.ID)...), more...))
}

// groupsOf are the partitions that a node leads, and the others of which it has replicas, as it says itself.
func groupsOf(all *cluster.Overview, node string) (leads, follows []uint32) {
	for i := range all.State.Ranges {
		id := all.State.Ranges[i].ID
		switch said := all.Replica(node, id); {
		case said == nil:
		case said.Leads:
			leads = append(leads, id)
		default:
			follows = append(follows, id)
		}
	}
	return leads, follows
}

// metaRole is what a node is to the meta group.
func metaRole(all *cluster.Overview, node string) string {
	if leader, _ := all.Leader(fsm.Meta); leader == node {
		return "leader"
	}
	if slices.Contains(all.State.MetaVoters, node) {
		return "voter"
	}
	if n := all.State.Node(node); n != nil && n.Status != placement.Left {
		return "follower"
	}
	return "none"
}

func parseNodeInfo(p *parser) request {
	name := string(p.next())
	return operatorRequest(p, func(ctx context.Context, c *call, o Operators) error {
		all, err := o.Overview(ctx)
		if err != nil {
			return err
		}
		n, err := all.Find(name)
		if err != nil {
			return err
		}
		leads, follows := groupsOf(all, n.ID)
		more := []detail{{"partitions-led", leads}, {"partitions-followed", follows}}
		if n.Status == placement.Draining || n.Status == placement.Leaving {
			done, total := all.Drained(n.ID)
			more = append(more, detail{"drained", fmt.Sprintf("%d of %d", done, total)}, detail{"waits-for", waitsFor(all, n.ID, done < total)})
		}
		c.nodeMap(all, n, more)
		return nil
	})
}

// waitsFor tells what keeps a node from being drained.
func waitsFor(all *cluster.Overview, node string, more bool) string {
	if !more {
		return ""
	}
	if err := all.CanLeave(node); err != nil {
		return err.Error()
	}
	return "its replicas are being moved"
}

// rangeFigures are what a partition's leader has measured.
func rangeFigures(all *cluster.Overview, r *placement.Range) []detail {
	_, said := all.Leader(r.ID)
	if said == nil {
		said = &placement.ReplicaReport{}
	}
	return []detail{{"bytes", said.Bytes}, {"operations-per-second", said.OpsPerSec}, {"writes-per-second", said.WritesPerSec}}
}

// nodeFigures are what a node says of its load and its disk; zero where it does not answer.
func nodeFigures(all *cluster.Overview, id string) []detail {
	r := all.Reports[id]
	return []detail{{"operations-per-second", r.OpsPerSec}, {"disk-used-bytes", uint64(r.DiskUsed)}, {"disk-free-bytes", uint64(r.DiskFree)}}
}
