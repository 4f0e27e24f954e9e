package daemon

import (
	"fmt"
	"net"
	"os"
	"runtime"
	"strings"
	"syscall"
	"time"

	"kahuna/commands/command"
	"kahuna/internal/app/version"
	"kahuna/internal/base/text"
	"kahuna/internal/cluster/node"
	"kahuna/internal/cluster/placement"
)

// info returns the source of the node's INFO fields.
func (k *kahunaNode) info(ports *ports) func() command.NodeInfo {
	name, runID, started := nodeName(k.cfg), randomID(), time.Now()
	port := func(l net.Listener) int { return l.Addr().(*net.TCPAddr).Port }
	return func() command.NodeInfo {
		s, state, clients := k.node.Stats(), k.node.Router().State(), k.server.Stats()
		user, system := cpuTime()
		return command.NodeInfo{
			Program: "kahuna", Version: version.Get().Version, RedisVersion: redisVersion, OS: runtime.GOOS + " " + runtime.GOARCH,
			NodeID: s.NodeID, NodeName: name, ClusterID: s.ClusterID, RunID: runID, ProcessID: os.Getpid(), Started: started,
			Port: port(ports.client), ClusterPort: port(ports.cluster), PeerPort: port(ports.peer), AdminPort: port(ports.admin),
			Nodes: s.Nodes, Partitions: len(state.Ranges), Leaders: s.Leaders, Replicas: min(state.Replication, s.Nodes),
			StoreBytes: s.StoreBytes, LogBytes: int64(s.Log.DiskBytes),
			Memory: memoryInfo(), MemoryMax: k.cfg.MemoryBytes, CPUUser: user, CPUSystem: system,
			ClientsMax: int(k.server.MaxClients()), IdleSeconds: int64(k.server.IdleTimeout().Seconds()),
			Commands: clients.Commands, BytesIn: clients.BytesIn, BytesOut: clients.BytesOut, Rejected: clients.Rejected,
			Extra: k.clusterFields(&s, state),
		}
	}
}

// clusterFields returns the INFO fields that Redis does not have.
func (k *kahunaNode) clusterFields(s *node.Stats, state *placement.State) (all []command.Field) {
	add := func(name string, value any) { all = append(all, command.Field{Name: name, Value: fmt.Sprint(value)}) }
	add("leads", strings.ReplaceAll(strings.Trim(fmt.Sprint(s.Led), "[]"), " ", ","))
	if s.Placement == nil {
		add("placement", "complete")
	} else {
		add("placement", strings.ReplaceAll(s.Placement.Error(), "\n", "; "))
	}
	add("cluster_version", s.ClusterVersion)
	add("fault_tolerance", s.FaultTolerance)
	zones := k.node.Status().ZoneTolerance(state)
	add("zone_tolerance", int(oneIf(zones.Tolerant)))
	add("zones_needed", text.Escape(strings.Join(zones.Needed, ",")))
	add("replica_changes_in_flight", state.InFlight(placement.SetReplicas))
	add("splits_in_flight", state.InFlight(placement.Split))
	add("merges_in_flight", state.InFlight(placement.Merge))
	add("operations_per_second_led_here", s.OpsPerSec)
	add("bytes_led_here", s.LedBytes)
	served, forwarded := k.node.Router().ReplicaReader().Stats()
	add("replica_reads", served)
	add("replica_reads_passed_on", forwarded)
	add("replica_staleness_ms_max", k.cfg.Router.MaxStaleness.Milliseconds())
	add("history_safe_point", s.GC.SafePoint)
	add("history_safe_point_age_ms", s.SafeAge.Milliseconds())
	add("history_holds", s.GC.Holds)
	add("history_versions_collected", s.GC.Collected)
	add("lock_waiters", s.Waiters)
	add("change_readers", s.Watchers)
	add("change_pages_recent", 0)
	add("change_pages_walked", s.ChangePages)
	add("messages_not_delivered_to_nodes", k.relay.Dropped())
	return all
}

// cpuTime returns the CPU time used by the process.
func cpuTime() (user, system time.Duration) {
	var used syscall.Rusage
	if syscall.Getrusage(syscall.RUSAGE_SELF, &used) != nil {
		return 0, 0
	}
	return time.Duration(used.Utime.Nano()), time.Duration(used.Stime.Nano())
}
