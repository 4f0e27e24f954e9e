package importer

import (
	"cmp"
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"
	"strconv"
	"strings"

	"kahuna/client"
	"kahuna/internal/op"
)

// copyCluster copies all masters of the cluster to which seed belongs.
func (p *pass) copyCluster(ctx context.Context, seed *source) error {
	names, err := masterNames(ctx, seed)
	if err != nil {
		return err
	}
	for _, addr := range slices.Sorted(maps.Keys(names)) {
		master := p.newSource("source master "+addr, masterOptions(ctx, p.o.Source, addr, names[addr]))
		defer master.close()
		p.shards = append(p.shards, master)
	}
	return p.copyMasters(ctx)
}

// copyOneShard copies one master of a cluster.
func (p *pass) copyOneShard(ctx context.Context, master *source) error {
	p.shards = []*source{master}
	p.report.ClusterNode = true
	_, err := master.ask(ctx, "CLUSTER", "NODES")
	if _, refused := errors.AsType[*refusedError](err); refused {
		p.report.warn(warningSlots, 1, "")
		return p.copyShards(ctx)
	}
	if err != nil {
		return err
	}
	return p.copyMasters(ctx)
}

// copyMasters copies shards that are masters of a cluster. A key that moved from a master that is scanned
// later to one that was scanned earlier would be missed, so every master must have the same slots before
// and after.
func (p *pass) copyMasters(ctx context.Context) error {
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

// masterNames returns the addresses that the masters with slots announce. For each, it returns the names
// that its certificate may have: those that it announces, and the host of the URL.
func masterNames(ctx context.Context, seed *source) (map[string][]string, error) {
	reply, err := seed.do(ctx, "CLUSTER", "SLOTS")
	if err != nil {
		return nil, fmt.Errorf("cannot list the masters of the cluster (--one-shard copies only this one): %w", err)
	}
	seedHost, _, _ := net.SplitHostPort(seed.client.Addr())
	names := map[string][]string{}
	for _, slots := range reply.Parts {
		master := part(slots, 2)
		if len(master.Parts) < 2 {
			return nil, fmt.Errorf("%s: malformed reply to CLUSTER SLOTS", seed.name)
		}
		hostname, ip := field(part(master, 3), "hostname").Text, field(part(master, 3), "ip").Text
		host := cmp.Or(master.Parts[0].Text, seedHost) // An empty host means that of the node that replied.
		if host == "?" {                               // The master should announce a host name, and has none.
			host = cmp.Or(ip, host)
		}
		addr := net.JoinHostPort(host, strconv.FormatInt(master.Parts[1].Int, 10))
		names[addr] = slices.Compact([]string{cmp.Or(hostname, host), host, cmp.Or(ip, host), seedHost})
	}
	return names, nil
}

// masterOptions returns the options for the master at addr. With TLS, they verify the first of the names
// for which the master has a certificate. If it has none, they verify the first name, and so fail.
func masterOptions(ctx context.Context, o client.Options, addr string, names []string) client.Options {
	o.Addrs = []string{addr}
	if o.TLS == nil {
		return o
	}
	o.TLS = o.TLS.Clone()
	for _, name := range names {
		o.TLS.ServerName = name
		probe := client.New(o)
		_, err := probe.Pipeline(ctx)
		probe.Close()
		if _, wrongName := errors.AsType[x509.HostnameError](err); !wrongName {
			return o
		}
	}
	o.TLS.ServerName = names[0]
	return o
}

// slots returns the ranges of slots that each master claims for itself. It returns an error if a slot is
// migrating, or if the masters of a whole cluster lack a slot.
func (p *pass) slots(ctx context.Context) (all [][]string, err error) {
	total := 0
	for _, master := range p.shards {
		master.use(p.o.Source.DB) // The server may have closed an idle connection.
		// Kahuna shows lent slots to a client that names no library. A source may refuse the name.
		replies, err := master.send(ctx, []string{"CLIENT", "SETINFO", "LIB-NAME", "kahuna-import"}, []string{"CLUSTER", "NODES"})
		if err == nil {
			err = master.failed(replies[1].Err())
		}
		if err != nil {
			return nil, err
		}
		ranges := ownSlots(replies[1].Text)
		for _, r := range ranges {
			if strings.HasPrefix(r, "[") {
				return nil, master.failed(fmt.Errorf("%w: a slot is migrating (%.100s); import when the resharding has ended", errSourceChanged, r))
			}
			total += slotCount(r)
		}
		all = append(all, ranges)
	}
	if total != op.Slots && !p.o.OneShard {
		return nil, fmt.Errorf("%w: the masters have %d slots instead of %d; check the cluster with redis-cli --cluster check", errSourceChanged, total, op.Slots)
	}
	p.report.Slots = total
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
