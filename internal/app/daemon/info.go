package daemon

import (
	"fmt"
	"net"
	"os"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"kahuna/commands"
	"kahuna/internal/app/config"
	"kahuna/internal/app/version"
	"kahuna/internal/cluster/node"
	"kahuna/server"
)

// info returns the source of the node's INFO fields.
func info(cfg *config.Config, ports *ports, k *kahunaNode, started time.Time) func() commands.NodeInfo {
	name, runID := nodeName(cfg), randomID()
	port := func(l net.Listener) int {
		if a, ok := l.Addr().(*net.TCPAddr); ok {
			return a.Port
		}
		return 0
	}
	return func() commands.NodeInfo {
		s, served := k.node.Stats(), server.Stats{}
		if k.server != nil { // nil while NewHandler runs
			served = k.server.Stats()
		}
		user, system := cpuTime()
		return commands.NodeInfo{Program: "kahuna", Version: version.Get().Version, RedisVersion: redisVersion, NodeID: s.NodeID, NodeName: name,
			ClusterID: s.ClusterID, Started: started, Port: port(ports.client), ClusterPort: port(ports.cluster), PeerPort: port(ports.peer),
			AdminPort: port(ports.admin), ClientsMax: k.clientsMax(cfg), Nodes: s.Nodes, Partitions: s.Partitions, Leaders: s.Leaders, Replicas: s.Replication,
			StoreBytes: s.StoreBytes, LogBytes: s.LogBytes, Memory: memoryInfo(), MemoryMax: cfg.MemoryBytesMax, CPUUser: user, CPUSystem: system, RunID: runID,
			IdleSeconds: int64(cfg.IdleTimeout.Seconds()), ProcessID: os.Getpid(), OS: runtime.GOOS + " " + runtime.GOARCH, Commands: served.Commands,
			BytesIn: served.BytesIn, BytesOut: served.BytesOut, Rejected: served.Rejected,
			Extra: append(slices.Concat(placementFields(&s), replicaFields(&s), historyFields(&s), waitingFields(&s)), commands.Field{Name: "messages_not_delivered_to_nodes", Value: strconv.FormatInt(k.relay.Dropped(), 10)})}
	}
}

// placementFields returns the INFO fields about leaders and replica placement.
func placementFields(s *node.Stats) []commands.Field {
	leads, placement := strings.Trim(fmt.Sprint(s.Led), "[]"), "complete"
	if s.Placement != nil {
		placement = strings.ReplaceAll(s.Placement.Error(), "\n", "; ")
	}
	return []commands.Field{{Name: "leads", Value: strings.ReplaceAll(leads, " ", ",")}, {Name: "placement", Value: placement},
		{Name: "cluster_version", Value: fmt.Sprint(s.ClusterVersion)},
		{Name: "fault_tolerance", Value: fmt.Sprint(s.FaultTolerance)},
		{Name: "replica_changes_in_flight", Value: fmt.Sprint(s.Moving)}, {Name: "splits_in_flight", Value: fmt.Sprint(s.Splitting)},
		{Name: "merges_in_flight", Value: fmt.Sprint(s.Merging)},
		{Name: "operations_per_second_led_here", Value: fmt.Sprint(s.OpsPerSec)}, {Name: "bytes_led_here", Value: fmt.Sprint(s.LedBytes)}}
}

// replicaFields returns the INFO fields about replica reads.
func replicaFields(s *node.Stats) []commands.Field {
	return []commands.Field{{Name: "replica_reads", Value: fmt.Sprint(s.ReplicaReads)}, {Name: "replica_reads_passed_on", Value: fmt.Sprint(s.ReplicaReadsForwarded)},
		{Name: "replica_staleness_ms_max", Value: fmt.Sprint(s.ReplicaStaleness)}}
}

// historyFields returns the INFO fields about MVCC history.
func historyFields(s *node.Stats) []commands.Field {
	return []commands.Field{{Name: "history_safe_point", Value: fmt.Sprint(s.SafePoint)}, {Name: "history_safe_point_age_ms", Value: fmt.Sprint(s.SafeAge)},
		{Name: "history_holds", Value: fmt.Sprint(s.Holds)}, {Name: "history_versions_collected", Value: fmt.Sprint(s.Collected)}}
}

// waitingFields returns the INFO fields about lock waiters and watchers.
func waitingFields(s *node.Stats) []commands.Field {
	return []commands.Field{{Name: "lock_waiters", Value: fmt.Sprint(s.Waiters)}, {Name: "change_readers", Value: fmt.Sprint(s.Watchers)},
		{Name: "change_pages_recent", Value: "0"}, {Name: "change_pages_walked", Value: fmt.Sprint(s.ChangePages)}}
}

// cpuTime returns the CPU time used by the process.
func cpuTime() (user, system time.Duration) {
	var used syscall.Rusage
	if syscall.Getrusage(syscall.RUSAGE_SELF, &used) != nil {
		return 0, 0
	}
	return time.Duration(used.Utime.Nano()), time.Duration(used.Stime.Nano())
}

// clientsMax returns the current connection limit.
func (k *kahunaNode) clientsMax(cfg *config.Config) int {
	if k.server == nil {
		return cfg.ClientsMax
	}
	return int(k.server.MaxClients())
}
