package daemon

import (
	"slices"

	"kahuna/internal/base/text"
	"kahuna/internal/cluster/status/health"
)

// zoneMetrics describes what the loss of a zone would cost.
func zoneMetrics(e *scrape, r *health.Report) {
	z := &r.ZoneTolerance
	e.gauge("zones", "Zones of the cluster's nodes.", float64(len(z.Zones)))
	e.gauge("zone_tolerance", "1 if any one zone may be lost now.", oneIf(z.Tolerant))
	e.gauge("zone_loss_recoverable", "1 if every acknowledged write is on disk in two zones.", oneIf(z.Lossless))
	needed := e.add("zone_needed", "1 if the cluster has several zones, and some partition or the meta group would lose its majority without this one.", "zone")
	byName := map[string]bool{}
	for i := range r.Nodes {
		zone := r.Nodes[i].Zone
		byName[text.Escape(zone)] = slices.Contains(z.Needed, zone)
	}
	for name, isNeeded := range byName {
		needed.gauge(oneIf(isNeeded), name)
	}
}
