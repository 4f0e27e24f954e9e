package daemon

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"kahuna/commands"
	"kahuna/internal/cluster/backup/archive"
	"kahuna/internal/cluster/gc"
	"kahuna/internal/cluster/meta"
	"kahuna/internal/cluster/placement"
	"kahuna/internal/cluster/settings"
	"kahuna/internal/redis/auth"
)

// backupSettingsKey is the entry of a backup that holds the values of CONFIG SET as a JSON object. A running cluster
// stores them in entries that also describe its nodes and its history, which a restore must not copy.
const backupSettingsKey = "backup-settings"

// passwordRequired is the entry of a backup whose cluster has requirepass in its nodes' settings. The backup lacks
// that password, but the restored node then serves no client without one.
var passwordRequired = archive.MetaEntry{Key: settings.RecordKey, Value: settings.ProtectedRecord()}

// backupMeta selects what backups and recovery carry from the meta store: the users and the settings.
func backupMeta(list func(prefix string) ([]archive.MetaEntry, error)) (entries []archive.MetaEntry, _ error) {
	for _, prefix := range []string{auth.KeyPrefix, auth.LimitsPrefix, auth.ReplacedPrefix} {
		some, err := list(prefix)
		if err != nil {
			return nil, err
		}
		entries = append(entries, some...)
	}
	stored := map[string][]byte{}
	for _, key := range []string{settings.RecordKey, gc.HistoryKey, meta.StateKey} {
		some, err := list(key)
		if err != nil {
			return nil, err
		}
		if i := slices.IndexFunc(some, func(e archive.MetaEntry) bool { return e.Key == key }); i >= 0 {
			stored[key] = some[i].Value
		}
	}
	values, protected, err := settings.StoredValues(stored[settings.RecordKey])
	if err != nil {
		return nil, err
	}
	if protected {
		entries = append(entries, passwordRequired)
	}
	if err := addStoredSettings(values, stored); err != nil {
		return nil, err
	}
	value, err := json.Marshal(values)
	return append(entries, archive.MetaEntry{Key: backupSettingsKey, Value: value}), err
}

// addStoredSettings adds the values of CONFIG SET that are in the entries of other subsystems.
func addStoredSettings(values settings.Values, stored map[string][]byte) error {
	retention, err := gc.StoredRetention(stored[gc.HistoryKey])
	if err != nil {
		return err
	}
	if retention > 0 {
		values[retentionSetting] = milliseconds(retention)
	}
	if stored[meta.StateKey] == nil {
		return nil
	}
	state, err := placement.Decode(stored[meta.StateKey])
	if err != nil {
		return err
	}
	values[replicationSetting] = strconv.Itoa(state.Replication)
	values[leaderZonesSetting] = strings.Join(state.LeaderZones, ",")
	return nil
}

// restoredSettings are the settings that do not depend on a cluster's machines.
var restoredSettings = []string{eventsSetting, retentionSetting, sequenceSkipSetting, commands.AuditPrefixesSetting}

// restoreSettings applies the settings of a backup that has been loaded with a sequence skip. The settings of
// placement suit the machines of the old cluster, so it returns those that differ instead.
func (k *kahunaNode) restoreSettings(ctx context.Context, skip uint64) (unapplied map[string]string, _ error) {
	values, err := k.takeBackupSettings(ctx)
	if err != nil {
		return nil, err
	}
	values[sequenceSkipSetting] = addSequenceSkip(values[sequenceSkipSetting], skip)
	unapplied = map[string]string{}
	for name, value := range values {
		if slices.Contains(restoredSettings, name) {
			if err := k.settings.Set(ctx, name, value); err != nil {
				return nil, fmt.Errorf("cannot restore %s = %q: %w", name, value, err)
			}
		} else if value != k.settings.Get(name) {
			unapplied[name] = value
		}
	}
	return unapplied, nil
}

// takeBackupSettings removes the entry backupSettingsKey from the meta store, and returns its values.
func (k *kahunaNode) takeBackupSettings(ctx context.Context) (settings.Values, error) {
	values := settings.Values{}
	entry, found, err := k.node.Meta().Get(ctx, backupSettingsKey)
	if err != nil || !found { // Backups before release 1.5.0 have no settings.
		return values, err
	}
	if err := json.Unmarshal(entry.Value, &values); err != nil {
		return nil, fmt.Errorf("cannot decode the settings in the backup: %w", err)
	}
	return values, k.node.Meta().Delete(ctx, entry.Key, entry.Version)
}
