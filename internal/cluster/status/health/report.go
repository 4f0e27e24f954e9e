package health

import (
	"strings"

	"kahuna/internal/base/text"
	"kahuna/internal/cluster/status/nodestatus"
)

// Verdict summarizes the health of a cluster or a partition.
type Verdict string

const (
	// Healthy means that all nodes are up and all replicas are in place and caught up.
	Healthy Verdict = "healthy"
	// Degraded means that everything is served, but with less redundancy or protection than configured.
	Degraded Verdict = "degraded"
	// Unavailable means that some reads or writes fail.
	Unavailable Verdict = "unavailable"
)

// Severity returns 0 for Healthy, 1 for Degraded and 2 for Unavailable.
func (v Verdict) Severity() int {
	switch v {
	case Healthy:
		return 0
	case Degraded:
		return 1
	}
	return 2
}

// Report is the state of the cluster as one node sees it. Its JSON form is the reply to CLUSTER
// STATUS and the output of kahuna status --json, so fields may be added but not changed. Nodes are
// identified by their names, and times are Unix milliseconds.
type Report struct {
	Verdict  Verdict  `json:"verdict"`
	Reason   string   `json:"reason"`
	Warnings []string `json:"warnings"`
	// FaultTolerance is how many more nodes may be lost.
	FaultTolerance int `json:"fault_tolerance"`
	// ZoneTolerance is what the loss of a zone would cost.
	ZoneTolerance nodestatus.ZoneTolerance `json:"zone_tolerance,omitzero"`
	// CaughtUp is set if all nodes are up, and all replicas for which there are nodes have caught up. If
	// such a cluster is degraded, it stays so until an operator acts. Drained nodes may be down. It is not set while broken links
	// leave no fault tolerance.
	CaughtUp bool `json:"caught_up"`

	SeenBy string `json:"seen_by"`
	Time   int64  `json:"time_ms"`
	// Stale is set if the node cannot reach a majority of the meta group, so that the lists of nodes
	// and partitions may be out of date. They were last known to be current StaleMilli ago, or, if
	// that is 0, before the node started.
	Stale      bool  `json:"stale"`
	StaleMilli int64 `json:"stale_ms"`

	ClusterID      string      `json:"cluster_id"`
	ClusterVersion int         `json:"cluster_version"`
	Nodes          []Node      `json:"nodes"`
	Partitions     []Partition `json:"partitions"` // the meta group first, then in key order
	Operations     []string    `json:"operations"` // in progress
	Backup         Backup      `json:"backup"`
	Events         []Event     `json:"events"`            // newest first
	Traffic        []Sample    `json:"traffic,omitempty"` // oldest first

	// BrokenLinks are those that the responding nodes have found.
	BrokenLinks []BrokenLink `json:"broken_links,omitempty"`

	// SentinelMaster is the node that the Sentinel ports name, or "".
	SentinelMaster string `json:"sentinel_master,omitempty"`

	// Bottlenecks are the leaders that limit the throughput.
	Bottlenecks []Bottleneck `json:"bottlenecks,omitempty"`

	// ForeignNodes are the peer addresses at which the responding nodes have found nodes of another cluster.
	ForeignNodes []string `json:"foreign_nodes,omitempty"`

	// SecretMismatches are the pairs that the responding nodes have found.
	SecretMismatches []SecretMismatch `json:"secret_mismatches,omitempty"`
	Replacements     []Replacement    `json:"replacements,omitempty"`

	// UnusableCertificates are those of the responding nodes.
	UnusableCertificates []UnusableCertificate `json:"unusable_certificates,omitempty"`

	// Commits covers the last minute on the nodes that have responded.
	Commits       Commits        `json:"commits"`
	ContendedKeys []ContendedKey `json:"contended_keys,omitempty"` // most contended first; see ShowContendedKeys

	// Users are the busiest users of the last seconds on the nodes that have responded, busiest first.
	Users []User `json:"users,omitempty"`

	// Clients are the busiest clients of the last minute on those nodes, busiest first; see ShowClients.
	Clients []Client `json:"clients,omitempty"`

	clients    []Client          // as each node has reported them
	contention map[string]uint64 // by stored name
}

// Node describes a member of the cluster.
type Node struct {
	ID   string `json:"id"`
	Name string `json:"name"`
	// Label is the name with the beginning of the ID if another member has the same name, and otherwise "".
	Label   string `json:"label,omitempty"`
	Zone    string `json:"zone"`
	Address string `json:"address"`
	Status  string `json:"status"` // active, draining or leaving
	Up      bool   `json:"up"`
	// Replaced is set if another member has taken over the peer address, usually with an empty disk.
	Replaced bool `json:"replaced,omitempty"`
	// UnreachableAt is the peer address that a node advertises, if the nodes that it calls cannot reach it there.
	UnreachableAt string `json:"unreachable_at,omitempty"`
	// Drained is set if a draining node may be stopped. It can still hold replicas that no other node could take.
	Drained bool `json:"drained,omitempty"`
	// GroupsLeft is the number of groups that still need a draining or leaving node.
	GroupsLeft int `json:"groups_left,omitempty"`
	// SilentMilli is the time since a node that is down last responded, or 0 if that is unknown.
	SilentMilli int64  `json:"silent_ms"`
	Leaders     int    `json:"leaders"`
	Replicas    int    `json:"replicas"`
	Lag         uint64 `json:"lag_entries"` // of its replica that is furthest behind
	// SlowDisk is set if the node gives up its leaderships because of its disk. SyncMilli is the recent duration of its log syncs.
	SlowDisk  bool  `json:"slow_disk,omitempty"`
	SyncMilli int64 `json:"sync_ms,omitempty"`
	// Stalled is set if the node gives up its leaderships because it has recently made no progress as a leader.
	Stalled bool `json:"stalled,omitempty"`
	// Resources are the last that the node has reported. They are zero if it has reported none.
	Resources
}

// LogVolume describes a volume that holds a node's Raft log but not its store.
type LogVolume struct {
	FreeBytes int64 `json:"free_bytes"`
	// Full is set if the log cannot grow.
	Full bool `json:"full"`
}

// Resources describes the process of a node.
type Resources struct {
	Build          string `json:"build"`
	DiskUsedBytes  int64  `json:"disk_used_bytes"`
	DiskFreeBytes  int64  `json:"disk_free_bytes"`
	WritesRefused  bool   `json:"writes_refused"`
	MemoryBytes    int64  `json:"memory_bytes"`
	MemoryBytesMax int64  `json:"memory_bytes_max"`
	// Mappings counts the memory mappings of the store's files, and MappingsMax is the kernel's limit, or 0 if it is unknown.
	Mappings    int `json:"mappings,omitempty"`
	MappingsMax int `json:"mappings_max,omitempty"`
	// Clients counts the client connections, and ClientsMax is their limit.
	Clients    int64 `json:"clients,omitempty"`
	ClientsMax int64 `json:"clients_max,omitempty"`
	// CopiedBytes is how much the node has received in copies of replicas since its start.
	CopiedBytes int64 `json:"copied_bytes,omitempty"`
	// StopReason is why a node that was told to stop keeps serving, or "".
	StopReason string `json:"stop_reason,omitempty"`
	// LogVolume is nil unless the Raft log has a volume of its own.
	LogVolume *LogVolume `json:"log_volume,omitempty"`
	// LogBlocked is set while the node drops log lines.
	LogBlocked bool `json:"log_blocked,omitempty"`
	// HangingFiles are the settings, secrets and certificates that the node cannot finish reading.
	HangingFiles []string `json:"hanging_files,omitempty"`
	// ClockOffsetMilli is how far cluster time is ahead of the node's wall clock, or nil if the node does not know.
	ClockOffsetMilli *int64 `json:"clock_offset_ms,omitempty"`
}

// Partition describes a partition, or the meta group if ID is 0.
type Partition struct {
	ID        uint32   `json:"id"`
	FirstSlot int      `json:"first_slot"`
	LastSlot  int      `json:"last_slot"`
	Leader    string   `json:"leader"` // "" if there is none
	Replicas  []string `json:"replicas"`
	// LeaderLabel and ReplicaLabels have the display names, if some members of the cluster share a name.
	LeaderLabel   string   `json:"leader_label,omitempty"`
	ReplicaLabels []string `json:"replica_labels,omitempty"`
	// UnderReplicated is set if a replica is missing, unreachable, catching up or on a full disk.
	UnderReplicated bool    `json:"under_replicated"`
	Bytes           uint64  `json:"bytes"`
	OpsPerSec       uint64  `json:"operations_per_second"`
	Verdict         Verdict `json:"verdict"`
	Problem         string  `json:"problem,omitempty"`
}

// Backup describes the cluster's backups.
type Backup struct {
	Scheduled bool   `json:"scheduled"`
	Running   bool   `json:"running"`
	LastID    uint64 `json:"last_id"` // of the last complete backup, or 0
	LastTime  int64  `json:"last_time_ms"`
	Error     string `json:"error,omitempty"` // of the last scheduled run
}

// Event is a change of the cluster that the node has observed.
type Event struct {
	Time int64  `json:"time_ms"`
	Kind string `json:"kind"` // election, split, merge, move or node
	Text string `json:"text"`
}

// Sample is the client traffic during the SampleInterval that ends at Time. For the cluster, the
// rates are the sums over all nodes, and the latencies are those of the slowest node.
type Sample struct {
	Time           int64   `json:"time_ms"`
	CommandsPerSec float64 `json:"commands_per_second"`
	ErrorsPerSec   float64 `json:"errors_per_second"`
	P50Micro       int64   `json:"p50_us"`
	P99Micro       int64   `json:"p99_us"`
}

// Degrade records a problem that stops no partition. It becomes the reason of a healthy report, and a
// warning in any other.
func (r *Report) Degrade(problem string) {
	if r.Verdict == Healthy {
		r.Verdict, r.Reason = Degraded, problem
	} else {
		r.Warnings = append(r.Warnings, problem)
	}
}

// Pending describes what must end before an operator stops another node, or returns "". kahuna status --wait waits for it.
func (r *Report) Pending() string {
	var reasons []string
	if !r.CaughtUp && r.Verdict != Healthy {
		reasons = append(reasons, string(r.Verdict)+": "+r.Reason)
	}
	return strings.Join(append(reasons, r.departures()...), "; ")
}

// NodesDown returns the names of the nodes that are down and have not been replaced.
func (r *Report) NodesDown() []string {
	return nodesWhere(r, func(n *Node) bool { return !n.Up && !n.Replaced })
}

// NodeCount returns the number of nodes that have not been replaced.
func (r *Report) NodeCount() int {
	return len(nodesWhere(r, func(n *Node) bool { return !n.Replaced }))
}

// IsSentinelMaster reports whether n is the only current member with the name of the Sentinel master. Nodes on one
// machine have the same name by default.
func (r *Report) IsSentinelMaster(n *Node) bool {
	named := func(n *Node) bool { return n.Name == r.SentinelMaster && !n.Replaced }
	return named(n) && len(nodesWhere(r, named)) == 1
}

// PartitionsWith returns the partitions, including the meta group, that have the verdict v.
func (r *Report) PartitionsWith(v Verdict) (some []Partition) {
	for _, p := range r.Partitions {
		if p.Verdict == v {
			some = append(some, p)
		}
	}
	return some
}

// NeedAttention returns the unavailable partitions, followed by the degraded ones.
func (r *Report) NeedAttention() []Partition {
	return append(r.PartitionsWith(Unavailable), r.PartitionsWith(Degraded)...)
}

// Staleness describes the age of a stale report.
func (r *Report) Staleness() string {
	age := "before it started"
	if r.StaleMilli > 0 {
		age = text.Millis(r.StaleMilli) + " ago"
	}
	return r.SeenBy + " cannot reach a majority; its lists of nodes and partitions were last confirmed " + age
}

// State describes whether the node is up and whether it is draining, drained or leaving.
func (n *Node) State() string {
	if n.Replaced {
		return n.Status
	}
	state := "down"
	switch {
	case n.Up && n.StopReason != "":
		state = "waits to stop"
	case n.Up && n.WritesRefused:
		state = "disk full"
	case n.Up && n.SlowDisk:
		state = "slow disk"
	case n.Up:
		state = "up"
	case n.SilentMilli > 0:
		state = "down for " + text.Millis(n.SilentMilli)
	}
	switch {
	case n.Drained:
		state += ", drained"
	case n.Status != "active":
		state += ", " + n.Status
	}
	return state
}
