package daemon

import (
	"kahuna/internal/app/config"
	"kahuna/internal/cluster/backup"
	"kahuna/internal/cluster/backup/target"
	"kahuna/internal/cluster/status/health"
)

func backupPlan(cfg *config.Config, nodeID string) (plan backup.Plan, err error) {
	plan.KeepChains = cfg.BackupKeepChains
	plan.Full, _ = backup.ParseSchedule(cfg.BackupFullSchedule) // The settings were validated.
	plan.Incremental, _ = backup.ParseSchedule(cfg.BackupIncrementalSchedule)
	if cfg.BackupTarget != "" {
		plan.Target, err = target.New(cfg.BackupTarget, nodeID+"-target", cfg.BackupS3)
	}
	return plan, err
}

// remoteBackupPlan returns the plan of another member that has a target, preferably a reachable one.
func (k *kahunaNode) remoteBackupPlan() (plan backup.RemotePlan, found bool) {
	declared, state := k.settings.Declared(), k.node.Router().State()
	for _, id := range k.node.Status().Peers() {
		values := declared[id]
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

// backupHealth returns the part of kahuna status that is about backups.
func (k *kahunaNode) backupHealth() health.Backup {
	status := k.backups.LocalStatus()
	h := health.Backup{Scheduled: status.Target != "", Running: status.Running, Error: status.LastError}
	if id := k.backups.LocalNewest(); id > 0 {
		h.LastID, h.LastTime = uint64(id), id.UnixMilli()
	}
	return h
}

// hasBackupKey reports whether any member has declared a backup-encryption-key.
func (k *kahunaNode) hasBackupKey() bool {
	for _, declared := range k.settings.Declared() {
		if key := declared[backupKeySetting]; key != "" && key != fingerprint("") {
			return true
		}
	}
	return false
}
