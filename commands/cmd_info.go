package commands

import (
	"fmt"
	"strconv"
	"strings"
	"time"

	"kahuna/internal/redis/pubsub"
	"kahuna/internal/redis/stats"
)

func parseInfo(p *parser) request {
	sections := p.words()
	return request{local: func(c *call) { c.w.Verbatim("txt", infoText(c.s, sections)) }}
}

// infoText returns the requested sections, each once and in the standard order. Unknown sections
// are ignored.
func infoText(s *Session, req [][]byte) string {
	h := s.h
	want := map[string]bool{}
	for _, a := range req {
		want[lower(a)] = true
	}
	every := want["all"] || want["everything"]
	all := len(req) == 0 || every || want["default"]
	info := h.backend.Info()
	var b strings.Builder
	for _, section := range infoSections(s, &info) {
		if (!all || section.long != nil && !every) && !want[strings.ToLower(section.name)] {
			continue
		}
		if section.long != nil {
			section.fields = section.long(h.stats)
		}
		if section.lazy != nil {
			section.fields = section.lazy(s)
		}
		if b.Len() > 0 {
			b.WriteString("\r\n")
		}
		b.WriteString("# " + section.name + "\r\n")
		for _, f := range section.fields {
			b.WriteString(f.Name + ":" + oneLine(f.Value) + "\r\n")
		}
	}
	return b.String()
}

type infoSection struct {
	name   string
	fields []Field
	long   func(*stats.Stats) []Field // replaces fields in sections that are not shown by default
	lazy   func(*Session) []Field     // replaces fields in default sections that may block
}

func infoSections(s *Session, i *NodeInfo) []infoSection {
	h, enabled := s.h, "0"
	if s.conn.Cluster {
		enabled = "1"
	}
	now := h.now()
	uptime := max(int64(now.Sub(i.Started).Seconds()), 0)
	clients, ever := h.clients.count()
	cluster := []Field{{"cluster_enabled", enabled}, intField("nodes", i.Nodes), intField("partitions", i.Partitions),
		intField("partitions_led_here", i.Leaders), intField("replicas_per_partition", i.Replicas), {"cluster_id", i.ClusterID}}
	errorsTotal, errorsByPrefix := errorStats(h.stats)
	tracked := h.tracking.Counts()
	return []infoSection{
		{name: "Server", fields: []Field{
			{"redis_version", i.RedisVersion}, {i.Program + "_version", i.Version}, {"redis_mode", s.info.mode()}, {"os", i.OS},
			intField("arch_bits", strconv.IntSize),
			intField("process_id", i.ProcessID), {"node_id", i.NodeID}, {"node_name", i.NodeName}, {"run_id", i.RunID},
			intField("tcp_port", i.Port),
			intField("cluster_port", i.ClusterPort), intField("peer_port", i.PeerPort), intField("admin_port", i.AdminPort),
			intField("server_time_usec", now.UnixMicro()), intField("uptime_in_seconds", uptime), intField("uptime_in_days", uptime/86400),
		}},
		{name: "Clients", fields: []Field{intField("connected_clients", clients.open), intField("maxclients", i.ClientsMax),
			intField("blocked_clients", clients.blocked),
			intField("pubsub_clients", clients.subscribed), intField("watching_clients", clients.watching),
			intField("tracking_clients", tracked.Clients)}},
		{name: "Memory", fields: []Field{intField("used_memory", i.Memory.Used), {"used_memory_human", humanBytes(i.Memory.Used)},
			intField("used_memory_rss", i.Memory.Resident), {"used_memory_rss_human", humanBytes(i.Memory.Resident)},
			intField("used_memory_peak", i.Memory.Peak), {"used_memory_peak_human", humanBytes(i.Memory.Peak)},
			intField("maxmemory", i.MemoryMax), {"maxmemory_policy", "noeviction"}}},
		{name: "Persistence", fields: []Field{{"loading", "0"}, {"aof_enabled", "1"}, {"aof_last_write_status", "ok"},
			intField("store_bytes", i.StoreBytes), intField("log_bytes", i.LogBytes)}},
		{name: "Stats", fields: []Field{intField("total_connections_received", ever),
			intField("total_commands_processed", i.Commands), intField("total_net_input_bytes", i.BytesIn),
			intField("total_net_output_bytes", i.BytesOut), intField("rejected_connections", i.Rejected), {"evicted_keys", "0"},
			intField("expired_keys", h.stats.Expired.Load()),
			intField("keyspace_hits", h.stats.Hits.Load()), intField("keyspace_misses", h.stats.Misses.Load()),
			intField("total_error_replies", errorsTotal),
			intField("pubsub_channels", h.hub.Count(pubsub.Channel)), intField("pubsub_patterns", h.hub.Count(pubsub.Pattern)),
			intField("pubsubshard_channels", h.hub.Count(pubsub.Shard)),
			intField("tracking_total_keys", tracked.Keys), intField("tracking_total_items", tracked.Entries),
			intField("tracking_total_prefixes", tracked.Prefixes)}},
		{name: "Replication", fields: []Field{{"role", "master"}, {"connected_slaves", "0"}, {"master_repl_offset", "0"}}},
		{name: "Modules"},
		{name: "Commandstats", long: commandStats},
		{name: "Errorstats", fields: errorsByPrefix},
		{name: "Latencystats", long: latencyStats},
		{name: "CPU", fields: []Field{{"used_cpu_sys", seconds(i.CPUSystem)}, {"used_cpu_user", seconds(i.CPUUser)}}},
		{name: "Cluster", fields: append(cluster, i.Extra...)},
		{name: "Keyspace", lazy: keyspaceFields},
	}
}

// keyspaceFields returns a line for each database that has keys. It covers the same keys as DBSIZE.
func keyspaceFields(s *Session) (fields []Field) {
	for db, t := range s.h.backend.Keyspace(s.conn.Cluster) {
		if t.Keys > 0 {
			meanTTL := max(t.MeanExpiry-s.h.now().UnixMilli(), 0)
			fields = append(fields, Field{fmt.Sprint("db", db), fmt.Sprintf("keys=%d,expires=%d,avg_ttl=%d", t.Keys, t.Expiring, meanTTL)})
		}
	}
	return fields
}

func humanBytes(bytes int64) string {
	size := float64(bytes)
	for _, unit := range []string{"B", "K", "M", "G"} {
		if size < 1024 {
			return fmt.Sprintf("%.2f%s", size, unit)
		}
		size /= 1024
	}
	return fmt.Sprintf("%.2fT", size)
}

type clientCounts struct{ open, subscribed, watching, blocked int }

func (l *clientList) count() (c clientCounts, ever int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, s := range l.byID {
		if s.killed.Load() {
			continue
		}
		c.open++
		if s.info.kind() == "pubsub" {
			c.subscribed++
		}
		if s.info.watches.Load() > 0 {
			c.watching++
		}
		if s.isBlocked() {
			c.blocked++
		}
	}
	return c, l.opened.Load()
}

func seconds(d time.Duration) string { return fmt.Sprintf("%.6f", d.Seconds()) }

func intField[T int | int64](name string, v T) Field { return Field{name, fmt.Sprint(v)} }
