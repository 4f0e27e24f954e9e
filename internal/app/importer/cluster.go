package importer

import (
	"context"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"

	"kahuna/internal/op"
)

// copyCluster copies all masters of the cluster to which seed belongs. A key that moved from a master
// that is scanned later to one that was scanned earlier would be missed, so every master must have the
// same slots before and after.
func (p *pass) copyCluster(ctx context.Context, seed *source) error {
	addrs, err := masterAddresses(ctx, seed)
	if err != nil {
		return err
	}
	for _, addr := range addrs {
		o := p.o.Source
		o.Addrs = []string{addr}
		master := newSource("source master "+addr, o, p.o.Timeout)
		defer master.close()
		p.shards = append(p.shards, master)
	}
	before, err := p.slots(ctx)
	if err != nil {
		return err
	}
	if err := p.copyShards(ctx); err != nil {
		return err
	}
	after, err := p.slots(ctx)
	if err == nil && !slices.EqualFunc(before, after, slices.Equal) {
		return fmt.Errorf("%w: slots have moved between the masters", errSourceChanged)
	}
	return err
}

// masterAddresses returns the addresses that the masters with slots announce.
func masterAddresses(ctx context.Context, seed *source) (addrs []string, err error) {
	reply, err := seed.do(ctx, "CLUSTER", "SLOTS")
	if err != nil {
		return nil, fmt.Errorf("cannot list the masters of the cluster (--one-shard copies only this one): %w", err)
	}
	for _, slots := range reply.Parts {
		if len(slots.Parts) < 3 || len(slots.Parts[2].Parts) < 2 {
			return nil, fmt.Errorf("%s: malformed reply to CLUSTER SLOTS", seed.name)
		}
		host, port := slots.Parts[2].Parts[0].Text, slots.Parts[2].Parts[1].Int
		if host == "" { // The master has the host of the node that replied.
			host, _, _ = net.SplitHostPort(seed.client.Addr())
		}
		addrs = append(addrs, net.JoinHostPort(host, strconv.FormatInt(port, 10)))
	}
	slices.Sort(addrs)
	return slices.Compact(addrs), nil
}

// slots returns the ranges of slots that each master claims for itself. It returns an error unless
// they add up to all slots and none is migrating.
func (p *pass) slots(ctx context.Context) (all [][]string, err error) {
	total := 0
	for _, master := range p.shards {
		master.use(p.o.Source.DB) // The server may have closed an idle connection.
		reply, err := master.do(ctx, "CLUSTER", "NODES")
		if err != nil {
			return nil, err
		}
		ranges := ownSlots(reply.Text)
		for _, r := range ranges {
			if strings.HasPrefix(r, "[") {
				return nil, master.failed(fmt.Errorf("%w: a slot is migrating (%.100s); import when the resharding has ended", errSourceChanged, r))
			}
			total += slotCount(r)
		}
		all = append(all, ranges)
	}
	if total != op.Slots {
		return nil, fmt.Errorf("%w: the masters have %d slots instead of %d; check the cluster with redis-cli --cluster check", errSourceChanged, total, op.Slots)
	}
	return all, nil
}

// ownSlots returns the slot fields in the line of a reply to CLUSTER NODES that has the flag myself.
func ownSlots(nodes string) []string {
	const flagsField, firstSlotField = 2, 8
	for line := range strings.Lines(nodes) {
		fields := strings.Fields(line)
		if len(fields) >= firstSlotField && slices.Contains(strings.Split(fields[flagsField], ","), "myself") {
			return fields[firstSlotField:]
		}
	}
	return nil
}

// slotCount returns the size of a range of the form FIRST-LAST, or 1 for a single slot.
func slotCount(r string) int {
	var first, last int
	if _, err := fmt.Sscanf(r, "%d-%d", &first, &last); err != nil {
		return 1
	}
	return last - first + 1
}
