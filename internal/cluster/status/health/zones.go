package health

import (
	"fmt"
	"slices"
	"strings"

	"kahuna/internal/base/text"
)

// Tolerance returns a sentence that says what may be lost.
func (r *Report) Tolerance() string {
	nodes, z := text.Count(r.FaultTolerance, "node"), &r.ZoneTolerance
	switch {
	case z.Tolerant:
		return nodes + " or any one zone may be lost"
	case z.Lossless && len(z.Zones) == 2:
		return nodes + " may be lost; after the loss of a zone, kahuna recover loses nothing"
	case len(z.Needed) > 0:
		return nodes + " may be lost; the cluster depends on " + describeZones(z.Needed)
	}
	return nodes + " may be lost"
}

func describeZones(zones []string) string {
	if len(zones) == 1 {
		return "zone " + zones[0]
	}
	return "zones " + text.List(zones)
}

// zoneWarnings describes what keeps the zones from protecting the cluster, or leader-zones from taking effect.
func (v *view) zoneWarnings(r *Report) (warnings []string) {
	add := func(format string, args ...any) { warnings = append(warnings, fmt.Sprintf(format, args...)) }
	z, sizes, factor := &r.ZoneTolerance, v.state.ActiveZones(), v.state.Replication
	unzoned := nodesWhere(r, func(n *Node) bool { return n.Zone == "" && !n.Replaced && !v.drained(n.ID) })
	switch {
	case len(z.Zones) < 2:
	case len(unzoned) > 0:
		add("some nodes have no zone, and count as lost with every zone; set zone on %s", text.List(unzoned))
	case r.Verdict != Healthy: // The reason explains it.
	case len(z.Zones) == 2 && factor%2 == 0 && !z.Lossless && sizes.Halves(factor):
		add("one zone has a majority of some group, so its loss can lose acknowledged writes; wait until the votes have moved")
	case len(z.Zones) == 2 && factor%2 == 0 && !z.Lossless:
		add("one zone has a majority of some group, so its loss can lose acknowledged writes; run %s in each zone", text.Count(factor/2, "node"))
	case len(z.Zones) == 2 || len(z.Needed) == 0:
	case sizes.Tolerates(min(factor, v.state.ActiveNodes())):
		add("the cluster stops without %s until the votes have moved; if that lasts, see KahunaZoneNeeded in the runbook", describeZones(z.Needed))
	default:
		add("the cluster stops without %s, because replication-factor %d puts too many replicas there; see docs/operations/sites.md",
			describeZones(z.Needed), factor)
	}
	for i, zone := range z.Zones {
		if j := slices.IndexFunc(z.Zones[:i], func(other string) bool { return strings.EqualFold(zone, other) }); j >= 0 {
			add("zones %s and %s count as two although they differ only in case; if they are one site, give its nodes the same zone", z.Zones[j], zone)
		}
	}
	if empty := slices.DeleteFunc(slices.Clone(v.state.LeaderZones), func(zone string) bool { return sizes[zone] > 0 }); len(empty) > 0 {
		add("no active node is in %s of leader-zones; correct it with CONFIG SET leader-zones", describeZones(empty))
	}
	return warnings
}

// suitsZones reports whether a new replication factor would keep what the zones protect with the current one.
func (v *view) suitsZones(factor int) bool {
	sizes := v.state.ActiveZones()
	return !sizes.Halves(v.state.Replication) && (sizes.Tolerates(factor) || !sizes.Tolerates(3))
}
