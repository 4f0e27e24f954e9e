package report

import (
	"cmp"
	"fmt"
	"strings"

	"kahuna/tests/bench/system"
)

// FleetIdle is the ID of the cells of the part Fleet that have no fault. The others have the name of their fault.
const FleetIdle = "idle"

// The metrics of the part Fleet. The losses and errors count from the start of the fleet.
const (
	NodesCPUPercent   Metric = "nodes_cpu_percent"   // of one core
	BusiestCPUPercent Metric = "busiest_cpu_percent" // of one core
	NodeWrittenKB     Metric = "node_written_kb_per_s"
	Connections       Metric = "connections_per_instance"
	NewConnections    Metric = "new_connections_per_instance"
	InstanceKiB       Metric = "rss_kib_per_instance"
	ChangeMs          Metric = "change_ms"
	LostSessions      Metric = "lost_sessions"
	LostLeaderships   Metric = "lost_leaderships"
	InstanceErrors    Metric = "instance_errors"
)

// writeFleet writes the tables of the part Fleet. A failed cell keeps its figures, because its losses are a result.
func writeFleet(b *strings.Builder, r *Report) {
	fmt.Fprintf(b, "### Fleets\n\n%s.\n\n", r.Setup)
	var idle, faults []*Cell
	for _, c := range r.Cells {
		if c.ID == FleetIdle {
			idle = append(idle, c)
		} else {
			faults = append(faults, c)
		}
	}
	if len(idle) > 0 {
		r.writeIdleFleet(b, idle)
	}
	if len(faults) > 0 {
		writeFaults(b, faults)
	}
}

func (r *Report) writeIdleFleet(b *strings.Builder, cells []*Cell) {
	fmt.Fprintf(b, "Median of %s of %g s. The other writes arrive at %g a second.\n\n", count(r.Rounds, "round"), r.SecondsS, r.Rate)
	header := []string{"Idle fleet"}
	for _, c := range cells {
		header = append(header, c.fleetTitle())
	}
	writeHeader(b, 1, header...)
	line := func(title string, m Metric, show func(*Cell, Metric) string) {
		columns := []string{title}
		for _, c := range cells {
			columns = append(columns, show(c, m))
		}
		row(b, columns...)
	}
	line("CPU of all nodes, % of a core (ratio to etcd)", NodesCPUPercent, r.showBesideEtcd)
	line("CPU of the busiest node", BusiestCPUPercent, r.showBesideEtcd)
	line("Disk writes of a node, kB/s", NodeWrittenKB, (*Cell).show)
	line("Connections of an instance", Connections, (*Cell).show)
	line("Memory of all nodes per instance, KiB", InstanceKiB, (*Cell).show)
	line("A change reaches all instances, ms", ChangeMs, (*Cell).show)
	line("Other writes, median ms", P50Ms, (*Cell).show)
	line("Other writes, p99 ms", P99Ms, (*Cell).show)
	line("Lost sessions", LostSessions, (*Cell).showLast)
	line("Lost leaderships", LostLeaderships, (*Cell).showLast)
	b.WriteByte('\n')
}

func writeFaults(b *strings.Builder, cells []*Cell) {
	writeHeader(b, 2, "Fault", "System", "Lost sessions", "Lost leaderships", "Errors", "New connections per instance")
	for _, c := range cells {
		row(b, "`"+c.ID+"`", c.fleetTitle(), c.showLast(LostSessions), c.showLast(LostLeaderships), c.showLast(InstanceErrors), c.show(NewConnections))
	}
	b.WriteByte('\n')
}

func (c *Cell) fleetTitle() string {
	title := cmp.Or(ProgramTitle(c.System), "Baseline")
	if !c.OK() {
		title += " FAILED"
	}
	return title
}

// showBesideEtcd returns a median and, if both are known, its ratio to that of etcd.
func (r *Report) showBesideEtcd(c *Cell, m Metric) string {
	etcd := r.Median(system.Etcd, c.ID, m)
	if etcd == 0 || len(c.Rounds) == 0 || c.System == system.Etcd {
		return c.show(m)
	}
	return fmt.Sprintf("%s (%.2f)", c.show(m), c.Median[m]/etcd)
}

// showLast returns a counter as of the last round, because a median would hide a late loss.
func (c *Cell) showLast(m Metric) string {
	if len(c.Rounds) == 0 {
		return "-"
	}
	return thousands(int64(c.Rounds[len(c.Rounds)-1].Metrics[m]))
}

// FleetLine is the progress line of a round of the part Fleet.
func (r Round) FleetLine() string {
	if r.Failure != "" {
		return "FAILED: " + r.Failure
	}
	m := r.Metrics
	if opened, ok := m[NewConnections]; ok {
		return "no loss, " + number(opened) + " new connections per instance"
	}
	return fmt.Sprintf("CPU %s%%, busiest %s%%, p99 %s ms", number(m[NodesCPUPercent]), number(m[BusiestCPUPercent]), number(m[P99Ms]))
}
