package admin

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"slices"
	"strings"

	"kahuna/commands/command"
	"kahuna/internal/base/text"
	"kahuna/internal/cluster/operator"
	"kahuna/internal/cluster/placement"
	"kahuna/internal/cluster/router"
	"kahuna/internal/cluster/upgrade"
	"kahuna/internal/state/fsm"
)

// OperatorFlags are the flags of NODE, PARTITION and BACKUP, whose effects are not transactional.
const OperatorFlags = "admin noscript no_multi loading stale"

func nodeRow() command.Row {
	return operatorRow("node", "Manage the nodes of the cluster. Identify a node by its ID or name, or by a prefix of either.", []command.Row{
		{Name: "list", Arity: 2, Parse: parseNodeList,
			Summary: "List nodes with status, reachability, partition counts and build. Removed nodes come last."},
		{Name: "info", Arity: 3, Syntax: "node", Parse: parseNodeInfo,
			Summary: "Describe one node. For a draining node, also show the progress and what blocks it."},
		{Name: "drain", Arity: -3, Audit: command.AuditArgs, Syntax: "node [OFF]", Parse: parseNodeDrain,
			Summary: "Move a node's leaderships away, and its replicas to spare nodes, so that it can be stopped. OFF cancels a drain or a " +
				"pending NODE LEAVE."},
		{Name: "leave", Arity: 3, Audit: command.AuditArgs, Syntax: "node", Parse: parseNodeLeave,
			Summary: "Drain a node, whether it is up or down, and then remove it permanently. Fails if a partition would lose its quorum."},
		{Name: "join", Arity: 2, Parse: parseNodeJoin,
			Summary: "Print the command line for adding a node. Replace the upper-case placeholders."},
		{Name: "finalize", Arity: 2, Audit: command.AuditArgs, Parse: parseNodeFinalize,
			Summary: "Raise the cluster version after an upgrade. Every member must be up and run the new build. " +
				"Older builds are refused afterwards."},
		{Name: "help", Arity: 2, Summary: command.HelpSummary, Parse: command.ParseHelp},
	})
}

func operatorRow(name, summary string, sub []command.Row) command.Row {
	for i := range sub {
		sub[i].Flags, sub[i].Complexity = OperatorFlags, cmp.Or(sub[i].Complexity, command.Linear("replicas"))
	}
	return command.Row{Name: name, Arity: -2, Flags: OperatorFlags, Summary: summary, Sub: sub}
}

// OperatorRequest returns a request that calls run. No arguments may remain.
func OperatorRequest(p *command.Parser, run func(ctx context.Context, c *command.Call, o command.Operators) error) command.Request {
	p.End()
	return command.Request{Run: func(ctx context.Context, c *command.Call) error {
		return run(ctx, c, c.Operators)
	}}
}

// overviewRequest is OperatorRequest for a command that reports on the cluster's overview.
func overviewRequest(p *command.Parser, run func(ctx context.Context, c *command.Call, all *operator.Overview) error) command.Request {
	return OperatorRequest(p, func(ctx context.Context, c *command.Call, o command.Operators) error {
		all, err := o.Overview(ctx)
		if err != nil {
			return err
		}
		return run(ctx, c, all)
	})
}

func parseNodeDrain(p *command.Parser) command.Request {
	node := string(p.Next())
	off := p.Is("OFF")
	return OperatorRequest(p, func(ctx context.Context, c *command.Call, o command.Operators) error {
		return c.ReplyOKUnless(o.Drain(ctx, node, off))
	})
}

func parseNodeLeave(p *command.Parser) command.Request {
	node := string(p.Next())
	return OperatorRequest(p, func(ctx context.Context, c *command.Call, o command.Operators) error {
		return c.ReplyOKUnless(o.Leave(ctx, node))
	})
}

func parseNodeFinalize(p *command.Parser) command.Request {
	return OperatorRequest(p, func(ctx context.Context, c *command.Call, o command.Operators) error {
		return c.ReplyOKUnless(o.Finalize(ctx))
	})
}

// parseNodeJoin lists every reachable member, because any of them may be down when the new node
// starts.
func parseNodeJoin(p *command.Parser) command.Request {
	return overviewRequest(p, func(ctx context.Context, c *command.Call, all *operator.Overview) error {
		var peers []string
		for i := range all.State.Nodes {
			if n := &all.State.Nodes[i]; n.Status == placement.Active && all.Live(n.ID) {
				peers = append(peers, n.PeerAddr)
			}
		}
		if len(peers) == 0 {
			return fmt.Errorf("%w: no active node is reachable for a new node to join", router.ErrTryAgain)
		}
		c.W.BulkString("kahuna server --data-dir DIRECTORY" + joinFlags(c.Config(), peers) + " --join " + strings.Join(peers, ","))
		return nil
	})
}

// joinFlags returns the flags that a new node needs in addition to its data directory. If all peers
// use loopback addresses, the node runs on the same host and needs its own ports. Otherwise it
// needs an advertised address. It also needs the same passwords, keys and TLS files.
func joinFlags(settings []command.Setting, peers []string) (flags string) {
	isRemote := func(addr string) bool {
		host, _, _ := net.SplitHostPort(addr)
		return !net.ParseIP(host).IsLoopback() // a host name counts as remote
	}
	sameHost := !slices.ContainsFunc(peers, isRemote)
	flags = " --advertise-host HOST"
	if sameHost {
		flags = " --listen 127.0.0.1:0 --cluster-listen 127.0.0.1:0 --peer-listen 127.0.0.1:0 --admin-listen 127.0.0.1:0"
	}
	for _, s := range settings {
		switch s.Name {
		case "listen", "cluster-listen", "peer-listen":
			if _, port, _ := net.SplitHostPort(s.Value); !sameHost {
				flags += " --" + s.Name + " :" + port
			}
		case "sentinel-listen":
			if _, port, _ := net.SplitHostPort(s.Value); port != "" && sameHost {
				flags += " --sentinel-listen 127.0.0.1:0"
			} else if port != "" {
				flags += " --sentinel-listen :" + port
			}
		case "requirepass-file", "backup-encryption-key-file": // The value is empty if the secret was given directly.
			flags += " --" + s.Name + " " + text.ShellWord(cmp.Or(s.Value, "SECRET-FILE"))
		case "cluster-listen-tls": // Its default is the value of listen-tls.
			if !slices.Contains(settings, command.Setting{Name: "listen-tls", Value: s.Value}) {
				flags += " --" + s.Name + "=" + s.Value
			}
		case "listen-tls", "admin-listen-tls", "cut-off-closes-clients":
			if s.Value == "true" {
				flags += " --" + s.Name
			}
		case "tls-auth-clients":
			if s.Value != "no" {
				flags += " --" + s.Name + " " + s.Value
			}
		case "tls-cert-file", "tls-key-file", "tls-ca-cert-file",
			"cluster-secret-file", "cluster-secret-alternate-file", "peer-tls-cert-file", "peer-tls-key-file", "peer-tls-ca-file":
			if s.Value != "" {
				flags += " --" + s.Name + " " + text.ShellWord(s.Value)
			}
		}
	}
	return flags
}

func parseNodeList(p *command.Parser) command.Request {
	return overviewRequest(p, func(ctx context.Context, c *command.Call, all *operator.Overview) error {
		nodes, builds := all.State.Nodes, c.Operators.Builds(ctx, all)
		c.W.Array(len(nodes))
		for _, left := range []bool{false, true} {
			for i := range nodes {
				if (nodes[i].Status == placement.Left) == left {
					nodeMap(c, all, &nodes[i], buildFields(builds, nodes[i].ID))
				}
			}
		}
		return nil
	})
}

// nodeMap writes a node's entry of NODE LIST, followed by more.
func nodeMap(c *command.Call, all *operator.Overview, n *placement.Node, more command.Map) {
	leads, follows := partitionsOf(all, n.ID)
	r := all.Reports[n.ID] // zero if the node is unreachable
	fields := command.Map{{"id", n.ID}, {"name", n.Name}, {"status", n.Status.String()}, {"answers", command.YesNo(all.Live(n.ID))},
		{"zone", n.Zone},
		{"client-address", n.ClientAddr}, {"cluster-address", n.ClusterAddr}, {"peer-address", n.PeerAddr}, {"meta", metaRole(all, n.ID)},
		{"leads", len(leads)}, {"follows", len(follows)},
		{"operations-per-second", r.OpsPerSec}, {"disk-used-bytes", r.DiskUsed}, {"disk-free-bytes", r.DiskFree}}
	c.Reply(append(fields, more...))
}

// buildFields describes the build of a node. The values are "" and 0 if it is unreachable.
func buildFields(builds map[string]upgrade.Build, id string) command.Map {
	b, ok := builds[id]
	if !ok {
		return command.Map{{"build", ""}, {"cluster-version-max", 0}}
	}
	return command.Map{{"build", b.Name}, {"cluster-version-max", b.MaxVersion.Number()}}
}

// partitionsOf returns the partitions that a node reports it leads and follows.
func partitionsOf(all *operator.Overview, node string) (leads, follows command.Array) {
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

func parseNodeInfo(p *command.Parser) command.Request {
	name := string(p.Next())
	return overviewRequest(p, func(ctx context.Context, c *command.Call, all *operator.Overview) error {
		n, err := all.Find(name)
		if err != nil {
			return err
		}
		leads, follows := partitionsOf(all, n.ID)
		more := command.Map{{"partitions-led", leads}, {"partitions-followed", follows}}
		if n.Status == placement.Draining || n.Status == placement.Leaving {
			progress := all.Drained(n.ID)
			more = append(more, command.MapEntry{"drained", fmt.Sprintf("%d of %d", progress.Done, progress.Total)},
				command.MapEntry{"waits-for", drainBlocker(all, n.ID, progress)})
		}
		nodeMap(c, all, n, append(more, buildFields(c.Operators.Builds(ctx, all), n.ID)...))
		return nil
	})
}

// drainBlocker returns what the drain of a node is waiting for, or "" if it is complete.
func drainBlocker(all *operator.Overview, node string, progress placement.DrainProgress) string {
	if progress.Done == progress.Total {
		return ""
	}
	if err := all.CanLeave(node); err != nil {
		return err.Error()
	}
	return progress.WaitsFor
}
