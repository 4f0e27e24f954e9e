package daemon

import (
	"github.com/prometheus/client_golang/prometheus"

	"kahuna/internal/app/config"
	"kahuna/internal/cluster/backup"
	"kahuna/internal/cluster/backup/target"
	"kahuna/internal/cluster/settings"
	"kahuna/internal/cluster/status/health"
	"kahuna/internal/redis/auth"
)

// backupMetaPrefixes selects the entries of the meta store that backups and recovery carry.
var backupMetaPrefixes = []string{auth.KeyPrefix}

// backups is a node's backup scheduler with its metrics.
type backups struct{ *backup.Scheduler }

func backupPlan(cfg *config.Config, nodeID string) (plan backup.Plan, err error) {
	plan.KeepChains = cfg.BackupKeepChains
	plan.Full, _ = backup.ParseSchedule(cfg.BackupFullSchedule) // The settings were validated.
	plan.Incremental, _ = backup.ParseSchedule(cfg.BackupIncrementalSchedule)
	if cfg.BackupTarget != "" {
		plan.Target, err = target.New(cfg.BackupTarget, nodeID+"-target", cfg.BackupS3)
	}
	return plan, err
}

func (k *kahunaNode) newBackups(plan backup.Plan) *backups {
	scheduler := backup.NewScheduler(backup.Options{
		Node: k.node, NodeName: nodeName(k.cfg), DataDir: k.cfg.DataDir, MetaPrefixes: backupMetaPrefixes,
		EncryptionKey: k.cfg.BackupEncryptionKey, Logger: k.log,
	}, plan)
	scheduler.Remote = k.remoteBackupPlan
	return &backups{scheduler}
}

// remoteBackupPlan returns the plan of another member that has a target, preferably a reachable one.
func (k *kahunaNode) remoteBackupPlan() (plan backup.RemotePlan, found bool) {
	declared, state := k.settings.Declared(), k.node.Router().State()
	for _, id := range k.node.Status().Peers() {
		values, known := declared[id]
		if !known && id == k.backups.LastNode() { // A node of release 1.1.0 declares nothing.
			values = settings.Values{targetSetting: "(on " + state.DisplayName(id) + ")", backupKeySetting: fingerprint("")}
		}
		if values[targetSetting] == "" || plan.Reachable {
			continue
		}
		plan = backup.RemotePlan{
			Node: state.DisplayName(id), Target: values[targetSetting], Encrypted: values[backupKeySetting] != fingerprint(""),
			Reachable: !k.node.Status().Unreachable(id),
		}
		plan.Full, _ = backup.ParseSchedule(values[fullSetting]) // The other node has validated them.
		plan.Incremental, _ = backup.ParseSchedule(values[incrementalSetting])
	}
	return plan, plan.Target != ""
}

// health returns the part of kahuna status that is about backups.
func (b *backups) health() health.Backup {
	status := b.LocalStatus()
	h := health.Backup{Scheduled: status.Target != "", Running: status.Running, Error: status.LastError}
	if id := b.LocalNewest(); id > 0 {
		h.LastID, h.LastTime = uint64(id), id.UnixMilli()
	}
	return h
}

var (
	backupSuccess = prometheus.NewDesc("kahuna_backup_last_success_timestamp_seconds",
		"Unix time at which the cluster last completed a backup to backup-target; 0 if it never has.", nil, nil)
	backupFailing = prometheus.NewDesc("kahuna_backup_failing",
		"1 from a failed backup or check of backup-target until the next successful backup.", nil, nil)
)

// Describe implements prometheus.Collector.
func (*backups) Describe(to chan<- *prometheus.Desc) {
	to <- backupSuccess
	to <- backupFailing
}

// Collect implements prometheus.Collector.
func (b *backups) Collect(to chan<- prometheus.Metric) {
	status := b.LocalStatus()
	to <- prometheus.MustNewConstMetric(backupSuccess, prometheus.GaugeValue, float64(status.LastSuccessMilli)/1000)
	to <- prometheus.MustNewConstMetric(backupFailing, prometheus.GaugeValue, oneIf(status.LastError != ""))
}
