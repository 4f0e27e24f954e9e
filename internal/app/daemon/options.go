package daemon

import (
	"os"

	"github.com/rs/zerolog"

	"kahuna/commands"
	"kahuna/internal/app/config"
	"kahuna/internal/app/version"
	"kahuna/internal/base/clock"
	"kahuna/internal/base/fs/diskfree"
	"kahuna/internal/cluster/membership"
	"kahuna/internal/cluster/meta"
	"kahuna/internal/cluster/node"
	"kahuna/internal/cluster/placement"
	"kahuna/internal/net/transport"
	"kahuna/internal/redis/script"
	"kahuna/raftgroup"
	"kahuna/server"
)

// batchMemtableBytes is the smallest memtable size for which a batch of the store holds the writes
// of any log entry.
const batchMemtableBytes = 32 << 20

func clusterConfig(cfg *config.Config, ports *ports, identity *membership.Identity, k *kahunaNode, log zerolog.Logger) node.Config {
	return node.Config{
		DataDir: cfg.DataDir, Clock: clock.Real(), Network: k.network, RandomID: randomID, Identity: identity, Join: cfg.Join,
		DiskFree: func() (uint64, error) { return diskfree.Bytes(cfg.DataDir) }, OnFatal: k.fail, OnJoined: k.network.Reconnect, Logger: log,
		BootstrapExpect: cfg.BootstrapExpect, Resolve: transport.Resolve, MemberCallers: k.network.MemberCallers,
		Register: k.register, OnChanges: k.changed, OnLease: k.leaseDue,
		Name: nodeName(cfg), Zone: cfg.Zone,
		ClientAddr: advertised(cfg, ports.client, cfg.AdvertisePort), ClusterAddr: advertised(cfg, ports.cluster, cfg.AdvertiseClusterPort),
		Partitions: cfg.Partitions, Replication: cfg.Replication, DeadAfter: cfg.NodeDeadAfter, RequestTimeout: cfg.RequestTimeout, ReplicaStaleness: cfg.ReplicaStaleness, QueueOpsMax: cfg.QueueOpsMax,
		LockWaitersMax: cfg.LockWaitersMax, WaitersMax: cfg.WaitersMax,
		Timing:        raftgroup.Timing{HeartbeatTimeout: cfg.ElectionTimeout, ElectionTimeout: cfg.ElectionTimeout},
		QueueBytesMax: int(cfg.QueueBytesMax),
		MemoryBytes:   cfg.MemoryBytesMax, MemtableBytes: max(cfg.MemtableBytes, batchMemtableBytes), MemtableFlushBytes: cfg.MemtableBytes,
		BlockCacheBytes: cfg.BlockCacheBytes,
		RecordRetention: cfg.TransactionRecord, ClockBound: cfg.ClockBound, ClockJumpMax: cfg.ClockJumpMax, LogSegmentBytes: cfg.LogSegmentBytes, CheckpointInterval: cfg.CheckpointInterval, DiskReserveBytes: uint64(cfg.DiskReserveBytes),
		HistoryBytesMax:  historyBytesMax(cfg),
		HistoryRetention: cfg.HistoryRetention, HistoryCollectRate: cfg.HistoryCollectRate, HistoryHoldsMax: cfg.HistoryHoldsMax,
		HistoryUserHoldsMax: cfg.HistoryUserHoldsMax, CheckInterval: cfg.CheckInterval,
		Limits: planLimits(cfg), Build: version.Get().Name(), ManualFinalize: cfg.UpgradeFinalize == "manual",
	}
}

// historyBytesMax returns the setting, or by default a quarter of the disk.
func historyBytesMax(cfg *config.Config) int64 {
	if cfg.HistoryBytesMax > 0 {
		return cfg.HistoryBytesMax
	}
	size, _ := diskfree.Capacity(cfg.DataDir) // An unknown size means no limit.
	return int64(size / 4)
}

func planLimits(cfg *config.Config) placement.Limits {
	l := placement.DefaultLimits()
	l.SplitLoad, l.SplitBytes, l.MergeAfter = uint64(cfg.SplitOps), uint64(cfg.SplitBytes), cfg.MergeAfter
	l.CopyBytesPerSec, l.StepsAtOnce = cfg.CopyBytes, cfg.ReplicaChangesMax
	return l
}

func commandLimits(cfg *config.Config) commands.Limits {
	return commands.Limits{NameBytes: cfg.NameBytesMax, ValueBytes: int(cfg.ValueBytesMax), LockTTLMilli: cfg.LockTTLMax.Milliseconds(),
		LockWaitMilli: cfg.LockWaitMax.Milliseconds(), IdemMilli: cfg.SequenceIdemWindow.Milliseconds(), HoldTTLMilli: cfg.HistoryHoldTTLMax.Milliseconds(), QueuedCommands: cfg.MultiCommandsMax, QueuedBytes: int(cfg.MultiBytesMax),
		TransactionBytes: int(cfg.TransactionBytesMax), Watches: cfg.WatchesMax, Subscriptions: cfg.SubscriptionsMax, TrackedKeys: cfg.TrackedKeysMax, ReplyBytes: int(cfg.ReplyBytesMax)}
}

// redisVersion is the Redis version reported to clients and scripts. It is the newest one whose
// string, hash and list commands all exist; 7.4 added expiry for hash fields.
const redisVersion = "7.2.0"

func scriptOptions(cfg *config.Config, n *node.Node, log zerolog.Logger) commands.ScriptOptions {
	levels := [...]zerolog.Level{zerolog.DebugLevel, zerolog.DebugLevel, zerolog.InfoLevel, zerolog.WarnLevel}
	return commands.ScriptOptions{
		Version: redisVersion,
		Limits: script.Limits{ScriptBytes: cfg.ScriptBytesMax, Steps: cfg.ScriptStepsMax, Time: cfg.ScriptTimeMax,
			MemoryBytes: cfg.ScriptMemoryBytesMax, TotalBytes: cfg.ScriptsMemoryBytesMax, ReplyBytes: int(cfg.ReplyBytesMax)},
		Store: meta.NewScripts(n.Meta()), CacheBytes: int(cfg.ScriptsCacheBytesMax),
		Log: func(level int, line string) { log.WithLevel(levels[level]).Str("from", "script").Msg(line) },
	}
}

func serverConfig(cfg *config.Config, log zerolog.Logger) server.Config {
	return server.Config{Logger: log, MaxClients: cfg.ClientsMax, MaxRequestBytes: int(cfg.RequestBytesMax), InputBytesMax: cfg.InputBytesMax,
		OutputBufferBytes: int(cfg.OutputBufferBytesMax), PushBufferBytes: int(cfg.PushBufferBytesMax), IdleTimeout: cfg.IdleTimeout, WriteTimeout: cfg.WriteTimeout}
}

func sessionLimits(cfg *config.Config) server.Limits {
	return server.Limits{BulkBytes: int(max(cfg.ValueBytesMax, int64(cfg.NameBytesMax))), RequestBytes: int(cfg.RequestBytesMax),
		PipelineCommands: cfg.PipelineCommandsMax}
}

func nodeName(cfg *config.Config) string {
	if cfg.NodeName != "" {
		return cfg.NodeName
	}
	name, _ := os.Hostname() // a node without a name is shown by its ID
	return name
}

func settings(cfg *config.Config) func() []commands.Setting {
	return func() (all []commands.Setting) {
		for _, v := range cfg.Values() {
			all = append(all, commands.Setting{Name: v.Key, Value: v.Text})
		}
		return all
	}
}
