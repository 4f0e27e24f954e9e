package cli

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/dustin/go-humanize"

	"kahuna/internal/base/text"
	"kahuna/internal/cluster/status/health"
	"kahuna/internal/redis/acl"
)

// statusListMax is how many partitions or operations are listed, so that the status fits a screen.
const statusListMax = 8

// formatStatus returns the output of kahuna status. It escapes all text from the server.
func formatStatus(r *health.Report) string {
	var b strings.Builder
	fmt.Fprintf(&b, "%s: %s\n", r.Verdict, text.Escape(r.Reason))
	if len(r.Nodes) == 0 {
		return b.String()
	}
	fmt.Fprintf(&b, "Fault tolerance: %s\n", text.Escape(r.Tolerance()))
	if step := r.NextStep(); step != "" {
		fmt.Fprintf(&b, "Next step: %s\n", text.Escape(step))
	}
	if r.Stale {
		fmt.Fprintf(&b, "Stale: %s\n", text.Escape(r.Staleness()))
	}
	for _, w := range r.Warnings {
		fmt.Fprintf(&b, "Warning: %s\n", text.Escape(w))
	}
	b.WriteString("\n")
	writeNodeTable(&b, r.Nodes)
	b.WriteString("\n")
	writeUserTable(&b, r.Users)
	writeClientTable(&b, r.Clients)
	var problems []string
	for _, p := range r.NeedAttention() {
		problems = append(problems, p.Name()+" "+p.Problem)
	}
	writeList(&b, "Partitions that need attention", problems)
	writeList(&b, "Operations in progress", r.Operations)
	writeTransactions(&b, r)
	if r.SentinelMaster != "" {
		fmt.Fprintf(&b, "Sentinel master: %s\n", text.Escape(r.SentinelMaster))
	}
	fmt.Fprintf(&b, "Clock offset: %s\n", clockOffset(r.Nodes))
	fmt.Fprintf(&b, "Last backup: %s\n", lastBackup(r))
	fmt.Fprintf(&b, "Cluster ID: %s\n", text.Escape(r.ClusterID))
	fmt.Fprintf(&b, "Seen by %s at %s; cluster version %d\n", text.Escape(r.SeenBy), formatUnixMilli(r.Time), r.ClusterVersion)
	return b.String()
}

func formatUnixMilli(ms int64) string { return time.UnixMilli(ms).UTC().Format(time.RFC3339) }

func writeNodeTable(b *strings.Builder, nodes []health.Node) {
	table := tabwriter.NewWriter(b, 0, 0, 2, ' ', 0)
	fmt.Fprintln(table, "NODE\tSTATE\tBUILD\tZONE\tLEADERS\tREPLICAS\tLAG\tDISK\tMEMORY")
	for i := range nodes {
		n := &nodes[i]
		disk, memory := "-", "-"
		if n.Up && n.Build != "" {
			disk = fmt.Sprintf("%s, %s free", humanize.IBytes(uint64(n.DiskUsedBytes)), humanize.IBytes(uint64(n.DiskFreeBytes)))
			if n.LogVolume != nil {
				disk += fmt.Sprintf(", %s free for the log", humanize.IBytes(uint64(n.LogVolume.FreeBytes)))
			}
			memory = fmt.Sprintf("%s of %s", humanize.IBytes(uint64(n.MemoryBytes)), humanize.IBytes(uint64(n.MemoryBytesMax)))
		}
		fmt.Fprintf(table, "%s\t%s\t%s\t%s\t%d\t%d\t%d\t%s\t%s\n", text.Escape(n.DisplayName()), text.Escape(n.State()),
			text.Escape(cmp.Or(n.Build, "-")), text.Escape(cmp.Or(n.Zone, "-")), n.Leaders, n.Replicas, n.Lag, disk, memory)
	}
	table.Flush() // A Builder does not fail.
}

// writeUserTable writes nothing if all clients use the default user.
func writeUserTable(b *strings.Builder, users []health.User) {
	if !slices.ContainsFunc(users, func(u health.User) bool { return u.Name != acl.Default }) {
		return
	}
	table := tabwriter.NewWriter(b, 0, 0, 2, ' ', 0)
	fmt.Fprintln(table, "USER\tCONNECTIONS\tCOMMANDS/S\tRECEIVED/S\tSENT/S\tIN PROGRESS\tLONG WORK")
	for _, u := range users {
		fmt.Fprintf(table, "%s\t%d\t%.0f\t%s\t%s\t%.2f\t%.2f cores\n", text.Escape(u.Name), u.Connections, u.Commands,
			humanize.IBytes(uint64(u.BytesIn)), humanize.IBytes(uint64(u.BytesOut)), u.CommandTime, u.LongWork)
	}
	table.Flush() // A Builder does not fail.
	b.WriteString("\n")
}

func writeClientTable(b *strings.Builder, clients []health.Client) {
	if len(clients) == 0 {
		return
	}
	table := tabwriter.NewWriter(b, 0, 0, 2, ' ', 0)
	fmt.Fprintln(table, "CLIENT (LAST MINUTE)\tCOMMANDS/S\tRECEIVED/S\tSENT/S\tIN PROGRESS")
	for _, c := range clients {
		fmt.Fprintf(table, "%s\t%.1f\t%s\t%s\t%.2f\n", text.Escape(c.Name), c.Commands,
			humanize.IBytes(uint64(c.BytesIn)), humanize.IBytes(uint64(c.BytesOut)), c.CommandTime)
	}
	table.Flush() // A Builder does not fail.
	b.WriteString("\n")
}

// writeTransactions writes nothing for a cluster without recent commits or contention.
func writeTransactions(b *strings.Builder, r *health.Report) {
	if c := r.Commits; c.Total > 0 {
		fmt.Fprintf(b, "Commits across partitions: %s of %s in the last minute\n", c.CrossingShare(), humanize.Comma(int64(c.Total)))
	}
	var keys []string
	for _, k := range r.ContendedKeys {
		keys = append(keys, fmt.Sprintf("%6d  db%d  %s", k.Count, k.DB, k.Name()))
	}
	if len(keys) > 0 {
		writeList(b, "Most contended keys (recent conflicts and waits, database, key)", keys)
	}
}

func writeList(b *strings.Builder, title string, items []string) {
	if len(items) == 0 {
		fmt.Fprintf(b, "%s: none\n", title)
		return
	}
	fmt.Fprintf(b, "%s:\n", title)
	for _, item := range items[:min(len(items), statusListMax)] {
		fmt.Fprintf(b, "  %s\n", text.Escape(item))
	}
	if len(items) > statusListMax {
		fmt.Fprintf(b, "  and %d more; --json lists all\n", len(items)-statusListMax)
	}
}

// clockOffset returns the range of the offsets of cluster time from the running nodes' wall clocks.
func clockOffset(nodes []health.Node) string {
	var offsets []int64
	for i := range nodes {
		if n := &nodes[i]; n.Up && n.ClockOffsetMilli != nil {
			offsets = append(offsets, *n.ClockOffsetMilli)
		}
	}
	if len(offsets) == 0 {
		return "unknown"
	}
	low, high := slices.Min(offsets), slices.Max(offsets)
	if low == high {
		return fmt.Sprintf("%+d ms", low)
	}
	return fmt.Sprintf("%+d ms to %+d ms", low, high)
}

func lastBackup(r *health.Report) string {
	if r.Backup.LastID == 0 {
		return "none"
	}
	return fmt.Sprintf("%s (%s ago), ID %d", formatUnixMilli(r.Backup.LastTime), text.Millis(r.Time-r.Backup.LastTime), r.Backup.LastID)
}
