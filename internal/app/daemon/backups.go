package daemon

import (
	"context"
	"sync"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/rs/zerolog"

	"kahuna/internal/app/config"
	"kahuna/internal/cluster/backup"
	"kahuna/internal/cluster/backup/target"
	"kahuna/internal/cluster/node"
	"kahuna/internal/cluster/status/health"
	"kahuna/internal/redis/auth"
)

// backupMetaPrefixes selects the entries of the meta store that backups and recovery carry.
var backupMetaPrefixes = []string{auth.KeyPrefix}

// backups runs a node's backup scheduler and exports its metrics.
type backups struct {
	*backup.Scheduler
	stop    context.CancelFunc
	running sync.WaitGroup
}

func backupPlan(cfg *config.Config, nodeID string) (plan backup.Plan, err error) {
	plan.KeepChains = cfg.BackupKeepChains
	plan.Full, _ = backup.ParseSchedule(cfg.BackupFullSchedule) // The settings were validated.
	plan.Incremental, _ = backup.ParseSchedule(cfg.BackupIncrementalSchedule)
	if cfg.BackupTarget != "" {
		plan.Target, err = target.New(cfg.BackupTarget, nodeID+"-target", cfg.BackupS3)
	}
	return plan, err
}

// startBackups runs the scheduler until close.
func startBackups(cfg *config.Config, plan backup.Plan, n *node.Node, log zerolog.Logger) *backups {
	options := backup.Options{
		Node: n, NodeName: nodeName(cfg), DataDir: cfg.DataDir, MetaPrefixes: backupMetaPrefixes,
		EncryptionKey: cfg.BackupEncryptionKey, Logger: log,
	}
	ctx, cancel := context.WithCancel(context.Background())
	b := &backups{Scheduler: backup.NewScheduler(options, plan), stop: cancel}
	b.running.Go(func() { b.Run(ctx) })
	return b
}

func (b *backups) close() {
	b.stop()
	b.running.Wait()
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
