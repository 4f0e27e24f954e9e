package daemon

import (
	"context"
	"time"

	"kahuna/commands"
	"kahuna/internal/app/metrics"
	"kahuna/internal/app/nodeinfo"
	"kahuna/internal/app/version"
	"kahuna/internal/base/clock"
	"kahuna/internal/base/fs/reread"
	"kahuna/internal/cluster/status/health"
	"kahuna/internal/redis/stats"
)

// hangingAfter is how long the reading of a file takes before the status warns of it.
const hangingAfter = 5 * time.Second

// problemWindow is how long a refused client or a duplicate of the node degrades the cluster.
const problemWindow = time.Minute

// problems implements health.Deps.Problems.
func (k *kahunaNode) problems() (found []string) {
	if addr := k.node.Membership().Duplicate(problemWindow); addr != "" {
		found = append(found, "runs twice, also at "+addr+", so writes may be lost; stop the process that uses a copy of the data directory")
	}
	if file := k.node.MissingLogFile(); file != "" {
		found = append(found, "has lost the file "+file+" of its log, and cannot restart; make a backup now, and then replace the node")
	}
	if k.server.RejectedWithin(problemWindow) {
		found = append(found, "has refused new clients at clients-max within the last minute; close unused connections or raise the limit")
	}
	return found
}

// healthDeps connects the health service to the node and the command statistics.
func (k *kahunaNode) healthDeps(h *commands.Handler) health.Deps {
	cfg, n := k.cfg, k.node
	window, build := h.Stats.NewWindow(), version.Get().Name()
	var callers func() map[string]string
	if k.network != nil {
		callers = k.network.TakeCallers
	}
	return health.Deps{
		NodeID: n.Identity().Node(), Clock: clock.Real(), Status: n.Status(), State: n.Router().State,
		SentinelMaster: k.sentinel.MasterName, Logger: k.log, Problems: k.problems, Bottlenecks: n.Controller().Bottlenecks,
		Resources: func() health.Resources {
			r := health.Resources{Build: build, MemoryBytes: nodeinfo.Memory().Used, MemoryBytesMax: cfg.MemoryBytes}
			r.DiskUsedBytes, r.DiskFreeBytes, r.WritesRefused = n.Status().Disk()
			if v, separate := n.GC().Disk().LogVolume(); separate {
				r.LogVolume = &health.LogVolume{FreeBytes: int64(v.Free), Full: v.Full()}
			}
			r.Mappings, r.MappingsMax = n.Store().Mappings()
			r.Clients = k.server.Stats().Connections
			r.ClientsMax = k.server.MaxClients()
			r.HangingFiles = reread.Hanging(hangingAfter)
			if k.network != nil { // A simulation has neither a transport nor a log buffer.
				r.CopiedBytes = k.network.StreamedBytes()
				r.LogBlocked = k.logBuffer.Losing()
			}
			if offset, ok := n.TSO().Offset(); ok {
				milli := offset.Milliseconds()
				r.ClockOffsetMilli = &milli
			}
			return r
		},
		Traffic: func() health.Traffic {
			c := window.Advance()
			return health.Traffic{Commands: c.Calls, Errors: c.Failed, P50Micro: c.Percentile(50), P99Micro: c.Percentile(99)}
		},
		Commits: func() health.Commits {
			s := k.coord.Stats()
			return health.Commits{Total: s.Commits, Crossing: s.Crossing}
		},
		Contention: func(n int) (top []health.Contention) {
			for _, c := range k.coord.ContendedKeys(n) {
				top = append(top, health.Contention{Name: []byte(c.Key), Count: c.Count})
			}
			return top
		},
		Users:   func() []health.UserTotals { return userTotals(h) },
		Clients: func() []health.Client { return recentClients(h) },
		Backup:  k.backupHealth, Foreign: n.Membership().Foreign, Settings: k.findings, CheckSecret: k.network.CheckSecret, Callers: callers,
		Certificates: k.certificateProblems,
	}
}

func userTotals(h *commands.Handler) (all []health.UserTotals) {
	for _, u := range h.UserUsage() {
		all = append(all, health.UserTotals{
			Name: metrics.UserLabel(u.Name), Connections: u.Connections, Commands: float64(u.Commands),
			BytesIn: float64(u.BytesIn), BytesOut: float64(u.BytesOut),
			CommandTime: u.CommandTime.Seconds(), LongWork: u.LongWork.Seconds(), LongWorkWait: u.LongWorkWait.Seconds(),
		})
	}
	return all
}

// sampleClients keeps the table of clients current until ctx is done.
func sampleClients(ctx context.Context, h *commands.Handler) {
	for more := true; more; more = clock.Pause(ctx, stats.ClientInterval) {
		h.RecentClients()
	}
}

func recentClients(h *commands.Handler) (all []health.Client) {
	byName, period := h.RecentClients()
	seconds := max(period, time.Second).Seconds()
	for name, u := range byName {
		all = append(all, health.Client{Name: name, Commands: float64(u.Commands) / seconds, BytesIn: float64(u.BytesIn) / seconds,
			BytesOut: float64(u.BytesOut) / seconds, CommandTime: u.CommandTime.Seconds() / seconds})
	}
	return all
}
