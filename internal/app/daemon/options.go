package daemon

import (
	"os"

	"github.com/rs/zerolog"

	"kahuna/commands"
	"kahuna/commands/command"
	"kahuna/internal/app/config"
	"kahuna/internal/app/nodeinfo"
	"kahuna/internal/app/version"
	"kahuna/internal/base/clock"
	"kahuna/internal/base/fs/diskfree"
	"kahuna/internal/cluster/logdir"
	"kahuna/internal/cluster/membership"
	"kahuna/internal/cluster/meta"
	"kahuna/internal/cluster/node"
	"kahuna/internal/cluster/placement"
	"kahuna/internal/net/transport"
	"kahuna/server"
)

// batchMemtableBytes is the smallest memtable size for which a batch of the store holds the writes
// of any log entry.
const batchMemtableBytes = 32 << 20

func clusterConfig(cfg *config.Config, ports *ports, identity *membership.Identity, k *kahunaNode, log zerolog.Logger) node.Config {
	s := cfg.Settings
	s.Name = nodeName(cfg)
	s.Timing.ElectionTimeout = s.Timing.HeartbeatTimeout
	s.Store.FlushBytes = s.Store.MemTableBytes
	s.Store.MemTableBytes = max(s.Store.MemTableBytes, batchMemtableBytes)
	s.GC.HistoryBytesMax = historyBytesMax(cfg)
	s.Limits = splitLimits(cfg)
	return node.Config{
		Settings: s, Clock: clock.Real(), Network: k.network, RandomID: randomID, Identity: identity, Logger: log,
		DiskFree: func() (uint64, error) { return diskfree.Bytes(cfg.DataDir) }, LogDiskFree: logDiskFree(cfg.DataDir),
		CPU: cpuUse, RoutingClients: k.routingClients, Gate: k.gate,
		Resolve: transport.Resolve, MemberCallers: k.network.MemberCallers, UsesPeerKey: !authenticatesPeers(cfg), WatchesForeign: true,
		Register: k.register, OnChanges: k.changed, OnLease: k.leaseDue, OnFatal: k.fail, OnJoined: k.network.Reconnect,
		ClientAddr: advertised(cfg, ports.client.Addr(), cfg.AdvertisePort), ClusterAddr: advertised(cfg, ports.cluster.Addr(), cfg.AdvertiseClusterPort),
		Build: version.Get().Name(), ManualFinalize: cfg.UpgradeFinalize == "manual",
	}
}

// logDiskFree returns node.Config.LogDiskFree.
func logDiskFree(dataDir string) func() (uint64, error) {
	dir := logdir.Path(dataDir)
	if !diskfree.Separate(dataDir, dir) {
		return nil
	}
	return func() (uint64, error) { return diskfree.Bytes(dir) }
}

// splitLimits returns the planner's limits. A limit on the load that the operator has set applies without further conditions.
func splitLimits(cfg *config.Config) placement.Limits {
	l := cfg.Limits
	l.LoadAlone = cfg.Given("split-ops-per-second")
	return l
}

// historyBytesMax returns the setting, or by default a quarter of the disk.
func historyBytesMax(cfg *config.Config) int64 {
	if cfg.GC.HistoryBytesMax > 0 {
		return cfg.GC.HistoryBytesMax
	}
	size, _ := diskfree.Capacity(cfg.DataDir) // An unknown size means no limit.
	return int64(size / 4)
}

func scriptOptions(cfg *config.Config, n *node.Node, log zerolog.Logger) commands.ScriptOptions {
	levels := [...]zerolog.Level{zerolog.DebugLevel, zerolog.DebugLevel, zerolog.InfoLevel, zerolog.WarnLevel}
	limits := cfg.Scripts
	limits.ReplyBytes = cfg.Commands.ReplyBytes
	return commands.ScriptOptions{
		Version: nodeinfo.RedisVersion, Limits: limits, Store: meta.NewScripts(n.Meta()), CacheBytes: cfg.ScriptsCacheBytesMax,
		Log: func(level int, line string) { log.WithLevel(levels[level]).Str("from", "script").Msg(line) },
	}
}

func sessionLimits(cfg *config.Config) server.Limits {
	return server.Limits{BulkBytes: max(cfg.Commands.ValueBytes, cfg.Commands.NameBytes), PipelineCommands: cfg.PipelineCommandsMax}
}

func nodeName(cfg *config.Config) string {
	if cfg.Name != "" {
		return cfg.Name
	}
	name, _ := os.Hostname() // a node without a name is shown by its ID
	return name
}

// listSettings returns the configured settings for CONFIG GET. Each secret that is set is followed by
// the file that holds it, which NODE JOIN prints.
func (k *kahunaNode) listSettings() (all []command.Setting) {
	for _, v := range k.cfg.Values() {
		file := k.cfg.SecretFile(v.Key)
		if last, ok := k.reloaded.Load(v.Key); ok {
			v.Text, file = last.(reloadedSetting).text, last.(reloadedSetting).file
		}
		all = append(all, command.Setting{Name: v.Key, Value: v.Text})
		if v.Text == config.Hidden {
			all = append(all, command.Setting{Name: v.Key + config.FileSuffix, Value: file})
		}
	}
	return all
}
