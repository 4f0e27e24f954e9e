package commands

import (
	"context"
	"fmt"
	"math"
	"strconv"

	cluster "kahuna/internal/cluster/node"
	"kahuna/internal/cluster/placement"
	"kahuna/internal/op"
	"kahuna/internal/redis/resp"
	"kahuna/internal/state/fsm"
)

func partitionRow() Command {
	return operatorRow("partition", "Manage partitions. Partition 0 is the meta group, which stores the cluster's metadata.", []Command{
		{Name: "list", Arity: 2, Summary: "List partitions with their key range, leader and assigned replicas.", parse: parsePartitionList},
		{Name: "info", Arity: 3, Syntax: "partition", Summary: "Describe one partition, with the state of each replica as the leader sees it.", parse: parsePartitionInfo},
		{Name: "leader", Arity: 4, Syntax: "partition node", Summary: "Transfer leadership to a node that has a replica. The cluster may move it again to balance leaders.", parse: parsePartitionLeader},
		{Name: "move", Arity: 7, Syntax: "partition FROM node TO node", Summary: "Move a replica from one node to another.", parse: parsePartitionMove},
		{Name: "split", Arity: -3, Syntax: "partition [AT slot|key]", Summary: "Split a partition at a slot, at a key, or by default in the middle. Returns the ID of the new partition, which holds the upper part.", parse: parsePartitionSplit},
		{Name: "merge", Arity: 4, Syntax: "partition partition", Summary: "Merge two adjacent partitions whose replicas are on the same nodes. Returns the ID of the merged partition, which is that of the left one.", parse: parsePartitionMerge},
		{Name: "replicas", Arity: 4, Syntax: "partition count|DEFAULT", Summary: "Set a partition's replica count. DEFAULT uses replication-factor. Replicas are added or removed one at a time.", parse: parsePartitionReplicas},
		{Name: "help", Arity: 2, Summary: helpSummary, parse: parseHelp},
	})
}

// partition takes the id of a partition.
func takePartition(p *parser) uint32 {
	id := p.int()
	if id < 0 || id > math.MaxUint32 {
		p.fail(errNotInteger)
	}
	return uint32(id)
}

func parsePartitionLeader(p *parser) request {
	id, node := takePartition(p), string(p.next())
	return operatorRequest(p, func(ctx context.Context, c *call, o Operators) error { return c.ordered(o.Lead(ctx, id, node)) })
}

func parsePartitionMove(p *parser) request {
	id := takePartition(p)
	from := takeAfter(p, "FROM")
	to := takeAfter(p, "TO")
	return operatorRequest(p, func(ctx context.Context, c *call, o Operators) error { return c.ordered(o.Move(ctx, id, from, to)) })
}

func parsePartitionReplicas(p *parser) request {
	id, count := takePartition(p), 0
	if !p.is("DEFAULT") {
		if n := p.int(); n >= 1 && n <= placement.MaxReplicas {
			count = int(n)
		} else {
			p.fail(errReplicas)
		}
	}
	return operatorRequest(p, func(ctx context.Context, c *call, o Operators) error {
		return c.ordered(o.SetReplication(ctx, id, count))
	})
}

func parsePartitionSplit(p *parser) request {
	id := takePartition(p)
	var at *op.Position
	if p.more() {
		at = splitPosition(p, takeAfter(p, "AT"))
	}
	return operatorRequest(p, func(ctx context.Context, c *call, o Operators) error {
		child, err := o.Split(ctx, id, at)
		if err == nil {
			c.w.Int(int64(child))
		}
		return err
	})
}

func parsePartitionMerge(p *parser) request {
	id, other := takePartition(p), takePartition(p)
	return operatorRequest(p, func(ctx context.Context, c *call, o Operators) error {
		left, err := o.Merge(ctx, id, other)
		if err == nil {
			c.w.Int(int64(left))
		}
		return err
	})
}

// splitAt is a slot, when it is a number, else the place of a key. A number that no slot has is a mistake: taken for a key it would cut
// some slot in two.
func splitPosition(p *parser, what string) *op.Position {
	if slot, err := strconv.ParseInt(what, 10, 64); err == nil {
		if slot < 0 || slot >= op.Slots {
			p.fail(errSlot)
		}
		return &op.Position{Slot: uint16(slot)}
	}
	return &op.Position{Slot: op.Slot([]byte(what)), Name: []byte(what)}
}

// word takes what follows a word that must be there.
func takeAfter(p *parser, before string) string {
	if !p.is(before) {
		p.fail(errSyntax)
	}
	return string(p.next())
}

func parsePartitionList(p *parser) request {
	return operatorRequest(p, func(ctx context.Context, c *call, o Operators) error {
		all, err := o.Overview(ctx)
		if err != nil {
			return err
		}
		c.w.Array(len(all.State.Ranges) + 1)
		c.details(metaDetails(all))
		for i := range all.State.Ranges {
			c.details(append(rangeDetails(all, &all.State.Ranges[i]), rangeFigures(all, &all.State.Ranges[i])...))
		}
		return nil
	})
}

func metaDetails(all *cluster.Overview) []detail {
	leader, _ := all.Leader(fsm.Meta)
	return []detail{{"id", 0}, {"from", "meta"}, {"to", "meta"}, {"leader", all.Called(leader)}, {"replicas", nodeNames(all, all.State.MetaVoters)}}
}

func rangeDetails(all *cluster.Overview, r *placement.Range) []detail {
	leader, _ := all.Leader(r.ID)
	to := "end"
	if !fsm.IsEnd(r.To) {
		to = border(r.To)
	}
	return []detail{{"id", int(r.ID)}, {"from", border(r.From)}, {"to", to}, {"leader", all.Called(leader)}, {"replicas", nodeNames(all, r.Replicas)},
		{"replication", all.State.Wanted(r)}, {"epoch", r.Epoch}, {"step", step(all, r.ID)}}
}

// border is where a partition begins, or the next one after it: a slot, and a name where that is cut.
func border(p op.Position) string {
	if len(p.Name) == 0 {
		return fmt.Sprint("slot ", p.Slot)
	}
	return fmt.Sprintf("slot %d %q", p.Slot, p.Name)
}

func nodeNames(all *cluster.Overview, ids []string) (names []string) {
	for _, id := range ids {
		names = append(names, all.Called(id))
	}
	return names
}

func parsePartitionInfo(p *parser) request {
	id := takePartition(p)
	return operatorRequest(p, func(ctx context.Context, c *call, o Operators) error {
		all, err := o.Overview(ctx)
		if err != nil {
			return err
		}
		fields := metaDetails(all)
		if id != fsm.Meta {
			r := all.State.FindRange(id)
			if r == nil {
				return resp.Error("ERR there is no such partition; PARTITION LIST shows them")
			}
			fields = append(rangeDetails(all, r), rangeFigures(all, r)...)
		}
		_, said := all.Leader(id)
		c.partitionInfo(all, id, fields, said)
		return nil
	})
}

// step says which change a partition is in; nothing when it is in none.
func step(all *cluster.Overview, id uint32) string {
	c := all.State.Change(id)
	switch {
	case c == nil:
		return ""
	case c.Kind == placement.Split:
		return fmt.Sprintf("split at %s into partition %d", border(c.At), c.Other)
	case c.Kind == placement.Merge:
		return fmt.Sprintf("merge of partitions %d and %d", c.Range, c.Other)
	}
	return "moving a replica" + between(all, c.From, c.To)
}

// between says from where, if it is from somewhere, and to where something goes.
func between(all *cluster.Overview, from, to string) (text string) {
	if from != "" {
		text = " from " + all.Called(from)
	}
	if to != "" {
		text += " to " + all.Called(to)
	}
	return text
}

// replicaAge is how old what this node's replica of a partition would answer after READONLY is: 0 where it leads, -1 when it would not
// answer.
func (c *call) replicaAge(id uint32) int {
	switch s := c.s.h.cluster.ReplicaState(id); {
	case s.Leads:
		return 0
	case s.Known:
		return int(s.Age.Milliseconds())
	}
	return -1
}

// partitionInfo writes the fields, and what the leader, if there is one, said of the replicas.
func (c *call) partitionInfo(all *cluster.Overview, id uint32, fields []detail, said *placement.ReplicaReport) {
	if said == nil {
		said = &placement.ReplicaReport{}
	}
	fields = append(fields, detail{"term", said.Term}, detail{"applied", said.Applied}, detail{"replica-read-age-ms", c.replicaAge(id)})
	c.w.Map(len(fields) + 1)
	writeDetails(c.w, fields)
	c.w.BulkString("members")
	c.w.Array(len(said.Members))
	for _, m := range said.Members {
		applied := uint64(0)
		if r := all.Replica(m.ID, id); r != nil {
			applied = r.Applied
		}
		c.details([]detail{{"id", m.ID}, {"name", all.Called(m.ID)}, {"votes", yesNo(m.Voter)}, {"answers", yesNo(m.Live)},
			{"caught-up", yesNo(m.CaughtUp)}, {"applied", applied}})
	}
}
