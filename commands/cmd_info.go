package commands

import (
	"fmt"
	"strconv"
	"strings"
	"time"

	"kahuna/commands/command"
	"kahuna/internal/redis/pubsub"
)

func parseInfo(p *command.Parser) command.Request {
	sections := p.Words()
	return command.Request{Local: func(c *command.Call) { c.W.Verbatim("txt", infoText(sessionOf(c.Host), sections)) }}
}

// infoText returns the requested sections, each once and in the standard order. Unknown sections
// are ignored.
func infoText(s *Session, req [][]byte) string {
	h := s.h
	want := map[string]bool{}
	for _, a := range req {
		want[command.Lower(a)] = true
	}
	every := want["all"] || want["everything"]
	all := len(req) == 0 || every || want["default"]
	info := h.Backend.Info()
	var b strings.Builder
	for _, section := range infoSections(s, &info) {
		if (!all || section.long != nil && !every) && !want[strings.ToLower(section.name)] {
			continue
		}
		if section.long != nil {
			section.fields = section.long(s)
		}
		if section.lazy != nil {
			section.fields = section.lazy(s)
		}
		if b.Len() > 0 {
			b.WriteString("\r\n")
		}
		b.WriteString("# " + section.name + "\r\n")
		for _, f := range section.fields {
			b.WriteString(f.Name + ":" + command.OneLine(f.Value) + "\r\n")
		}
	}
	return b.String()
}

type infoSection struct {
	name   string
	fields []command.Field
	long   func(*Session) []command.Field // replaces fields in sections that are not shown by default
	lazy   func(*Session) []command.Field // replaces fields in default sections that may block
}

func infoSections(s *Session, i *command.NodeInfo) []infoSection {
	h, enabled := s.h, "0"
	if s.Conn.Cluster {
		enabled = "1"
	}
	now := h.Now()
	uptime := max(int64(now.Sub(i.Started).Seconds()), 0)
	clients, ever := h.clients.count()
	cluster := []command.Field{{"cluster_enabled", enabled}, command.IntField("nodes", i.Nodes), command.IntField("partitions", i.Partitions),
		command.IntField("partitions_led_here", i.Leaders), command.IntField("replicas_per_partition", i.Replicas), {"cluster_id", i.ClusterID}}
	errorsTotal, errorsByPrefix := errorStats(h.Stats)
	tracked := h.tracking.Counts()
	return []infoSection{
		{name: "Server", fields: []command.Field{
			{"redis_version", i.RedisVersion}, {i.Program + "_version", i.Version}, {"redis_mode", s.info.mode()}, {"os", i.OS},
			command.IntField("arch_bits", strconv.IntSize),
			command.IntField("process_id", i.ProcessID), {"node_id", i.NodeID}, {"node_name", i.NodeName}, {"run_id", i.RunID},
			command.IntField("tcp_port", i.Port),
			command.IntField("cluster_port", i.ClusterPort), command.IntField("peer_port", i.PeerPort), command.IntField("admin_port", i.AdminPort),
			command.IntField("server_time_usec", now.UnixMicro()), command.IntField("uptime_in_seconds", uptime), command.IntField("uptime_in_days", uptime/86400),
		}},
		{name: "Clients", fields: []command.Field{command.IntField("connected_clients", clients.open), command.IntField("maxclients", i.ClientsMax),
			command.IntField("blocked_clients", clients.blocked),
			command.IntField("pubsub_clients", clients.subscribed), command.IntField("watching_clients", clients.watching),
			command.IntField("tracking_clients", tracked.Clients)}},
		{name: "Memory", fields: []command.Field{command.IntField("used_memory", i.Memory.Used), {"used_memory_human", humanBytes(i.Memory.Used)},
			command.IntField("used_memory_rss", i.Memory.Resident), {"used_memory_rss_human", humanBytes(i.Memory.Resident)},
			command.IntField("used_memory_peak", i.Memory.Peak), {"used_memory_peak_human", humanBytes(i.Memory.Peak)},
			command.IntField("maxmemory", i.MemoryMax), {"maxmemory_policy", "noeviction"}}},
		{name: "Persistence", fields: []command.Field{{"loading", "0"}, {"aof_enabled", "1"}, {"aof_last_write_status", "ok"},
			command.IntField("store_bytes", i.StoreBytes), command.IntField("log_bytes", i.LogBytes)}},
		{name: "Stats", fields: []command.Field{command.IntField("total_connections_received", ever),
			command.IntField("total_commands_processed", i.Commands), command.IntField("total_net_input_bytes", i.BytesIn),
			command.IntField("total_net_output_bytes", i.BytesOut), command.IntField("rejected_connections", i.Rejected), {"evicted_keys", "0"},
			command.IntField("expired_keys", h.Stats.Expired.Load()),
			command.IntField("keyspace_hits", h.Stats.Hits.Load()), command.IntField("keyspace_misses", h.Stats.Misses.Load()),
			command.IntField("total_error_replies", errorsTotal),
			command.IntField("pubsub_channels", h.hub.Count(pubsub.Channel)), command.IntField("pubsub_patterns", h.hub.Count(pubsub.Pattern)),
			command.IntField("pubsubshard_channels", h.hub.Count(pubsub.Shard)),
			command.IntField("tracking_total_keys", tracked.Keys), command.IntField("tracking_total_items", tracked.Entries),
			command.IntField("tracking_total_prefixes", tracked.Prefixes)}},
		{name: "Replication", fields: []command.Field{{"role", "master"}, {"connected_slaves", "0"}, {"master_repl_offset", "0"}}},
		{name: "Modules"},
		{name: "Commandstats", long: func(*Session) []command.Field { return commandStats(h.Stats) }},
		{name: "Errorstats", fields: errorsByPrefix},
		{name: "Latencystats", long: func(*Session) []command.Field { return latencyStats(h.Stats) }},
		{name: "Users", long: userFields},
		{name: "CPU", fields: []command.Field{{"used_cpu_sys", seconds(i.CPUSystem)}, {"used_cpu_user", seconds(i.CPUUser)}}},
		{name: "Cluster", fields: append(cluster, i.Extra...)},
		{name: "Keyspace", lazy: keyspaceFields},
	}
}

// keyspaceFields returns a line for each database that has keys. It covers the same keys as DBSIZE.
func keyspaceFields(s *Session) (fields []command.Field) {
	for db, t := range s.h.Backend.Keyspace(s.Conn.Cluster) {
		if t.Keys > 0 {
			meanTTL := max(t.MeanExpiry-s.h.Now().UnixMilli(), 0)
			fields = append(fields, command.Field{fmt.Sprint("db", db), fmt.Sprintf("keys=%d,expires=%d,avg_ttl=%d", t.Keys, t.Expiring, meanTTL)})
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
		if s.block.active() {
			c.blocked++
		}
	}
	return c, l.opened.Load()
}

func seconds(d time.Duration) string { return fmt.Sprintf("%.6f", d.Seconds()) }
