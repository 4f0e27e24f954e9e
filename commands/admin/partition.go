package admin

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"strconv"

	"kahuna/commands/command"
	"kahuna/internal/cluster/consistency"
	"kahuna/internal/cluster/operator"
	"kahuna/internal/cluster/placement"
	"kahuna/internal/op"
	"kahuna/internal/redis/resp"
	"kahuna/internal/state/fsm"
)

func partitionRow() command.Row {
	return operatorRow("partition", "Manage partitions. Partition 0 is the meta group, which stores the cluster's metadata.", []command.Row{
		{Name: "list", Arity: 2, Parse: parsePartitionList, Summary: "List partitions with their key range, leader and assigned replicas. " +
			"If every node holds every partition, one node usually leads them all, which is faster."},
		{Name: "info", Arity: 3, Syntax: "partition", Parse: parsePartitionInfo,
			Summary: "Describe one partition, with the state of each replica as the leader sees it."},
		{Name: "leader", Arity: 4, Audit: command.AuditArgs, Syntax: "partition node", Parse: parsePartitionLeader,
			Summary: "Transfer leadership to a node that has a replica. The cluster may move it again to gather or balance leaders."},
		{Name: "move", Arity: 7, Audit: command.AuditArgs, Syntax: "partition FROM node TO node", Parse: parsePartitionMove,
			Summary: "Move a replica from one node to another."},
		{Name: "split", Arity: -3, Audit: command.AuditArgs, Syntax: "partition [AT slot|key]", Parse: parsePartitionSplit,
			Summary: "Split a partition at a slot, at a key, or by default in the middle. Returns the ID of the new " +
				"partition, which holds the upper part."},
		{Name: "merge", Arity: 4, Audit: command.AuditArgs, Syntax: "partition partition", Parse: parsePartitionMerge,
			Summary: "Merge two adjacent partitions whose replicas are on the same nodes. Returns the ID of the merged " +
				"partition, which is that of the left one."},
		{Name: "replicas", Arity: 4, Audit: command.AuditArgs, Syntax: "partition count|DEFAULT", Parse: parsePartitionReplicas,
			Summary: "Set a partition's replica count. DEFAULT uses replication-factor. Replicas are added or removed one at a time."},
		{Name: "check", Arity: -2, Audit: command.AuditArgs, Syntax: "[partition]", Parse: parsePartitionCheck,
			Summary: "Compare the checksums of the replicas of one partition or of all, and rebuild a replica that differs " +
				"from the majority. Returns a status for each partition: ok, incomplete, rebuilding or mismatch."},
		{Name: "help", Arity: 2, Summary: command.HelpSummary, Parse: command.ParseHelp},
	})
}

func takePartition(p *command.Parser) uint32 {
	return uint32(p.Between(0, math.MaxUint32, command.ErrNotInteger))
}

func parsePartitionLeader(p *command.Parser) command.Request {
	id, node := takePartition(p), string(p.Next())
	return OperatorRequest(p, func(ctx context.Context, c *command.Call, o command.Operators) error {
		return c.ReplyOKUnless(o.Lead(ctx, id, node))
	})
}

func parsePartitionMove(p *command.Parser) command.Request {
	id := takePartition(p)
	from := takeAfter(p, "FROM")
	to := takeAfter(p, "TO")
	return OperatorRequest(p, func(ctx context.Context, c *command.Call, o command.Operators) error {
		return c.ReplyOKUnless(o.Move(ctx, id, from, to))
	})
}

func parsePartitionReplicas(p *command.Parser) command.Request {
	id, count := takePartition(p), 0
	if !p.Is("DEFAULT") {
		count = int(p.Between(1, placement.MaxReplicas, errReplicas))
	}
	return OperatorRequest(p, func(ctx context.Context, c *command.Call, o command.Operators) error {
		return c.ReplyOKUnless(o.SetReplication(ctx, id, count))
	})
}

func parsePartitionSplit(p *command.Parser) command.Request {
	id := takePartition(p)
	var at *op.Position
	if p.More() {
		at = splitPosition(p, takeAfter(p, "AT"))
	}
	return OperatorRequest(p, func(ctx context.Context, c *command.Call, o command.Operators) error {
		return c.ReplyUnless(o.Split(ctx, id, at))
	})
}

func parsePartitionMerge(p *command.Parser) command.Request {
	id, other := takePartition(p), takePartition(p)
	return OperatorRequest(p, func(ctx context.Context, c *command.Call, o command.Operators) error {
		return c.ReplyUnless(o.Merge(ctx, id, other))
	})
}

func parsePartitionCheck(p *command.Parser) command.Request {
	var ids []uint32
	if p.More() {
		ids = append(ids, takePartition(p))
	}
	return OperatorRequest(p, func(ctx context.Context, c *command.Call, o command.Operators) error {
		reports, err := o.Check(ctx, ids...)
		return c.ReplyUnless(command.ArrayOf(reports, describeCheck), err)
	})
}

func describeCheck(r consistency.Report) any {
	var replicas command.Array
	for _, replica := range r.Replicas {
		replicas = append(replicas, command.Map{{"name", replica.Node}, {"checksum", replica.Digest}, {"error", replica.Error}})
	}
	return command.Map{{"id", r.Partition}, {"status", string(r.Status)}, {"detail", r.Detail}, {"index", r.Index},
		{"replicas", replicas}}
}

// splitPosition interprets a number as a slot and anything else as a key. A number outside the slot
// range is an error, because treating it as a key would split an unexpected slot.
func splitPosition(p *command.Parser, what string) *op.Position {
	if slot, err := strconv.ParseInt(what, 10, 64); err == nil {
		if slot < 0 || slot >= op.Slots {
			p.Fail(errSlot)
		}
		return &op.Position{Slot: uint16(slot)}
	}
	return &op.Position{Slot: op.Slot([]byte(what)), Name: []byte(what)}
}

// takeAfter consumes a required keyword and returns the argument after it.
func takeAfter(p *command.Parser, before string) string {
	if !p.Is(before) {
		p.Fail(command.ErrSyntax)
	}
	return string(p.Next())
}

func parsePartitionList(p *command.Parser) command.Request {
	return overviewRequest(p, func(ctx context.Context, c *command.Call, all *operator.Overview) error {
		c.W.Array(len(all.State.Ranges) + 1)
		c.Reply(metaEntries(all))
		for i := range all.State.Ranges {
			c.Reply(partitionEntries(c, all, &all.State.Ranges[i]))
		}
		return nil
	})
}

func metaEntries(all *operator.Overview) command.Map {
	leader, _ := all.Leader(fsm.Meta)
	return command.Map{{"id", 0}, {"from", "meta"}, {"to", "meta"}, {"leader", all.DisplayName(leader)},
		{"replicas", nodeNames(all, all.State.MetaVoters)}}
}

func partitionEntries(c *command.Call, all *operator.Overview, r *placement.Range) command.Map {
	leader, report := all.Leader(r.ID)
	report = cmp.Or(report, &placement.ReplicaReport{})
	to := "end"
	if !fsm.IsEnd(r.To) {
		to = formatBoundary(c, r.To)
	}
	return command.Map{{"id", int(r.ID)}, {"from", formatBoundary(c, r.From)}, {"to", to}, {"leader", all.DisplayName(leader)},
		{"replicas", nodeNames(all, r.Replicas)},
		{"replication", all.State.Wanted(r)}, {"epoch", r.Epoch}, {"step", pendingChange(c, all, r.ID)},
		{"bytes", report.Bytes}, {"operations-per-second", report.OpsPerSec}, {"writes-per-second", report.WritesPerSec}}
}

// formatBoundary formats a partition boundary: a slot, and a key if the boundary lies within the
// slot and the user may read the key.
func formatBoundary(c *command.Call, p op.Position) string {
	if len(p.Name) == 0 || !c.Host.User().MayRead(op.ClientName(p.Name)) {
		return fmt.Sprint("slot ", p.Slot)
	}
	return fmt.Sprintf("slot %d %q", p.Slot, p.Name)
}

func nodeNames(all *operator.Overview, ids []string) (names []string) {
	for _, id := range ids {
		names = append(names, all.DisplayName(id))
	}
	return names
}

func parsePartitionInfo(p *command.Parser) command.Request {
	id := takePartition(p)
	return overviewRequest(p, func(ctx context.Context, c *command.Call, all *operator.Overview) error {
		fields := metaEntries(all)
		if id != fsm.Meta {
			r := all.State.FindRange(id)
			if r == nil {
				return resp.Error("ERR there is no such partition; PARTITION LIST shows them")
			}
			fields = partitionEntries(c, all, r)
		}
		c.Reply(append(fields, replicaEntries(c, all, id)...))
		return nil
	})
}

// pendingChange describes the split, merge or move in progress for a partition, or returns "".
func pendingChange(call *command.Call, all *operator.Overview, id uint32) string {
	c := all.State.Change(id)
	switch {
	case c == nil:
		return ""
	case c.Kind == placement.Split:
		return fmt.Sprintf("split at %s into partition %d", formatBoundary(call, c.At), c.Other)
	case c.Kind == placement.Merge:
		return fmt.Sprintf("merge of partitions %d and %d", c.Range, c.Other)
	}
	return "moving a replica" + formatMove(all, c.From, c.To)
}

func formatMove(all *operator.Overview, from, to string) (text string) {
	if from != "" {
		text = " from " + all.DisplayName(from)
	}
	if to != "" {
		text += " to " + all.DisplayName(to)
	}
	return text
}

// replicaAge returns the staleness of the local replica in milliseconds: 0 on the leader, or -1 if
// it cannot serve READONLY reads.
func replicaAge(c *command.Call, id uint32) int {
	switch s := c.Cluster.ReplicaState(id); {
	case s.Leads:
		return 0
	case s.Known:
		return int(s.Age.Milliseconds())
	}
	return -1
}

// replicaEntries returns the leader's report on the replicas, or zeros if there is no leader.
func replicaEntries(c *command.Call, all *operator.Overview, id uint32) command.Map {
	_, report := all.Leader(id)
	report = cmp.Or(report, &placement.ReplicaReport{})
	var members command.Array
	for _, m := range report.Members {
		applied := uint64(0)
		if r := all.Replica(m.ID, id); r != nil {
			applied = r.Applied
		}
		members = append(members, command.Map{{"id", m.ID}, {"name", all.DisplayName(m.ID)}, {"votes", command.YesNo(m.Voter)},
			{"answers", command.YesNo(m.Live)}, {"caught-up", command.YesNo(m.CaughtUp)}, {"applied", applied}})
	}
	return command.Map{{"term", report.Term}, {"applied", report.Applied}, {"replica-read-age-ms", replicaAge(c, id)},
		{"members", members}}
}

const (
	errReplicas = "ERR replica count must be between 1 and 9, or DEFAULT"
	errSlot     = "ERR slot must be between 0 and 16383"
)
