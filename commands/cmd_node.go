package commands

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"slices"
	"strings"

	"kahuna/internal/cluster/consistency"
	"kahuna/internal/cluster/operator"
	"kahuna/internal/cluster/placement"
	"kahuna/internal/cluster/router"
	"kahuna/internal/cluster/upgrade"
	"kahuna/internal/op"
	"kahuna/internal/state/fsm"
)

// Operators implements NODE and PARTITION. A node argument is an ID or a name, or a prefix of
// either.
type Operators interface {
	Overview(ctx context.Context) (*operator.Overview, error)
	Drain(ctx context.Context, node string, off bool) error
	Leave(ctx context.Context, node string) error
	Finalize(ctx context.Context) error
	Builds(ctx context.Context, o *operator.Overview) map[string]upgrade.Build
	Lead(ctx context.Context, partition uint32, node string) error
	Move(ctx context.Context, partition uint32, from, to string) error
	Split(ctx context.Context, partition uint32, at *op.Position) (child uint32, err error)
	Merge(ctx context.Context, partition, neighbour uint32) (left uint32, err error)
	// 0 selects the cluster's default
	SetReplication(ctx context.Context, partition uint32, replicas int) error
	// Check covers all partitions if none is given.
	Check(ctx context.Context, partitions ...uint32) ([]consistency.Report, error)
	// Save flushes this node's store to disk.
	Save(ctx context.Context) error
}

// operatorFlags are the flags of NODE, PARTITION and BACKUP, whose effects are not transactional.
const operatorFlags = "admin noscript no_multi loading stale"

func nodeRow() Command {
	return operatorRow("node", "Manage the nodes of the cluster. Identify a node by its ID or name, or by a prefix of either.", []Command{
		{Name: "list", Arity: 2, parse: parseNodeList,
			Summary: "List nodes with status, reachability, partition counts and build. Removed nodes come last."},
		{Name: "info", Arity: 3, Syntax: "node", parse: parseNodeInfo,
			Summary: "Describe one node. For a draining node, also show the progress and what blocks it."},
		{Name: "drain", Arity: -3, Audit: auditArgs, Syntax: "node [OFF]", parse: parseNodeDrain,
			Summary: "Move leaderships and then replicas off a node so that it can be stopped. OFF cancels a drain or a " +
				"pending NODE LEAVE."},
		{Name: "leave", Arity: 3, Audit: auditArgs, Syntax: "node", parse: parseNodeLeave,
			Summary: "Drain a node, whether it is up or down, and then remove it permanently. Fails if a partition would lose its quorum."},
		{Name: "join", Arity: 2, parse: parseNodeJoin,
			Summary: "Print the command line for adding a node. Replace the upper-case placeholders."},
		{Name: "finalize", Arity: 2, Audit: auditArgs, parse: parseNodeFinalize,
			Summary: "Raise the cluster version after an upgrade. Every member must be up and run the new build. " +
				"Older builds are refused afterwards."},
		{Name: "help", Arity: 2, Summary: helpSummary, parse: parseHelp},
	})
}

func operatorRow(name, summary string, sub []Command) Command {
	for i := range sub {
		sub[i].Flags, sub[i].Complexity = operatorFlags, cmp.Or(sub[i].Complexity, linear("replicas"))
	}
	return Command{Name: name, Arity: -2, Flags: operatorFlags, Summary: summary, Sub: sub}
}

// operatorRequest returns a request that calls run. No arguments may remain.
func operatorRequest(p *parser, run func(ctx context.Context, c *call, o Operators) error) request {
	p.end()
	return request{run: func(ctx context.Context, c *call) error {
		return run(ctx, c, c.s.h.operators)
	}}
}

func parseNodeDrain(p *parser) request {
	node := string(p.next())
	off := p.is("OFF")
	return operatorRequest(p, func(ctx context.Context, c *call, o Operators) error { return c.replyOKUnless(o.Drain(ctx, node, off)) })
}

func parseNodeLeave(p *parser) request {
	node := string(p.next())
	return operatorRequest(p, func(ctx context.Context, c *call, o Operators) error { return c.replyOKUnless(o.Leave(ctx, node)) })
}

func parseNodeFinalize(p *parser) request {
	return operatorRequest(p, func(ctx context.Context, c *call, o Operators) error { return c.replyOKUnless(o.Finalize(ctx)) })
}

// parseNodeJoin lists every reachable member, because any of them may be down when the new node
// starts.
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

// joinFlags returns the flags that a new node needs in addition to its data directory. If all peers
// use loopback addresses, the node runs on the same host and needs its own ports. Otherwise it
// needs an advertised address. It also needs the same peer credentials.
func (h *Handler) joinFlags(peers []string) (flags string) {
	isRemote := func(addr string) bool {
		host, _, _ := net.SplitHostPort(addr)
		return !net.ParseIP(host).IsLoopback() // a host name counts as remote
	}
	sameHost := !slices.ContainsFunc(peers, isRemote)
	flags = " --advertise-host HOST"
	if sameHost {
		flags = " --listen 127.0.0.1:0 --cluster-listen 127.0.0.1:0 --peer-listen 127.0.0.1:0 --admin-listen 127.0.0.1:0"
	}
	for _, s := range h.allSettings() {
		switch s.Name {
		case "listen", "cluster-listen", "peer-listen":
			if _, port, _ := net.SplitHostPort(s.Value); !sameHost {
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
		nodes, builds := all.State.Nodes, o.Builds(ctx, all)
		c.w.Array(len(nodes))
		for _, left := range []bool{false, true} {
			for i := range nodes {
				if (nodes[i].Status == placement.Left) == left {
					c.nodeMap(all, &nodes[i], buildFields(builds, nodes[i].ID))
				}
			}
		}
		return nil
	})
}

// nodeMap writes a node's entry of NODE LIST, followed by more.
func (c *call) nodeMap(all *operator.Overview, n *placement.Node, more []mapEntry) {
	leads, follows := partitionsOf(all, n.ID)
	fields := []mapEntry{{"id", n.ID}, {"name", n.Name}, {"status", n.Status.String()}, {"answers", yesNo(all.Live(n.ID))},
		{"zone", n.Zone},
		{"client-address", n.ClientAddr}, {"cluster-address", n.ClusterAddr}, {"peer-address", n.PeerAddr}, {"meta", metaRole(all, n.ID)},
		{"leads", len(leads)}, {"follows", len(follows)}}
	c.writeMap(append(append(fields, nodeStats(all, n.ID)...), more...))
}

// buildFields describes the build of a node. The values are "" and 0 if it is unreachable.
func buildFields(builds map[string]upgrade.Build, id string) []mapEntry {
	b, ok := builds[id]
	if !ok {
		return []mapEntry{{"build", ""}, {"cluster-version-max", 0}}
	}
	return []mapEntry{{"build", b.Name}, {"cluster-version-max", b.MaxVersion.Number()}}
}

// partitionsOf returns the partitions that a node reports it leads and follows.
func partitionsOf(all *operator.Overview, node string) (leads, follows []uint32) {
	for i := range all.State.Ranges {
		id := all.State.Ranges[i].ID
		switch report := all.Replica(node, id); {
		case report == nil:
		case report.Leads:
			leads = append(leads, id)
		default:
			follows = append(follows, id)
		}
	}
	return leads, follows
}

// metaRole returns a node's role in the meta group.
func metaRole(all *operator.Overview, node string) string {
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
		leads, follows := partitionsOf(all, n.ID)
		more := []mapEntry{{"partitions-led", leads}, {"partitions-followed", follows}}
		if n.Status == placement.Draining || n.Status == placement.Leaving {
			done, total := all.Drained(n.ID)
			more = append(more, mapEntry{"drained", fmt.Sprintf("%d of %d", done, total)},
				mapEntry{"waits-for", drainBlocker(all, n.ID, done < total)})
		}
		c.nodeMap(all, n, append(more, buildFields(o.Builds(ctx, all), n.ID)...))
		return nil
	})
}

// drainBlocker returns what the drain of a node is waiting for, or "" if it is complete.
func drainBlocker(all *operator.Overview, node string, more bool) string {
	if !more {
		return ""
	}
	if err := all.CanLeave(node); err != nil {
		return err.Error()
	}
	return "its replicas are being moved"
}

// partitionStats returns the size and load that the partition's leader reports.
func partitionStats(all *operator.Overview, r *placement.Range) []mapEntry {
	_, report := all.Leader(r.ID)
	if report == nil {
		report = &placement.ReplicaReport{}
	}
	return []mapEntry{{"bytes", report.Bytes}, {"operations-per-second", report.OpsPerSec}, {"writes-per-second", report.WritesPerSec}}
}

// nodeStats returns the load and disk use that a node reports, or zeros if it is unreachable.
func nodeStats(all *operator.Overview, id string) []mapEntry {
	r := all.Reports[id]
	return []mapEntry{{"operations-per-second", r.OpsPerSec}, {"disk-used-bytes", uint64(r.DiskUsed)},
		{"disk-free-bytes", uint64(r.DiskFree)}}
}
