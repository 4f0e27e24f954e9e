package daemon

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"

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
	values, err := storedSettings(stored)
	if err != nil {
		return nil, err
	}
	value, err := json.Marshal(values)
	return append(entries, archive.MetaEntry{Key: backupSettingsKey, Value: value}), err
}

// storedSettings returns the values of CONFIG SET that are in entries of the meta store.
func storedSettings(stored map[string][]byte) (settings.Values, error) {
	values, err := settings.StoredValues(stored[settings.RecordKey])
	if err != nil {
		return nil, err
	}
	retention, err := gc.StoredRetention(stored[gc.HistoryKey])
	if err != nil {
		return nil, err
	}
	if retention > 0 {
		values[retentionSetting] = milliseconds(retention)
	}
	if stored[meta.StateKey] == nil {
		return values, nil
	}
	state, err := placement.Decode(stored[meta.StateKey])
	if err != nil {
		return nil, err
	}
	values[replicationSetting] = strconv.Itoa(state.Replication)
	values[leaderZonesSetting] = strings.Join(state.LeaderZones, ",")
	return values, nil
}

// restoreSettings applies the settings of a backup that has been loaded. The settings of placement suit the machines of
// the old cluster, so it returns those that differ instead.
func (k *kahunaNode) restoreSettings(ctx context.Context) (unapplied map[string]string, _ error) {
	entry, found, err := k.node.Meta().Get(ctx, backupSettingsKey)
	if err != nil || !found { // Backups before release 1.5.0 have no settings.
		return nil, err
	}
	var values settings.Values
	if err := json.Unmarshal(entry.Value, &values); err != nil {
		return nil, fmt.Errorf("cannot decode the settings in the backup: %w", err)
	}
	unapplied = map[string]string{}
	for name, value := range values {
		if name == eventsSetting || name == retentionSetting {
			if err := k.settings.Set(ctx, name, value); err != nil {
				return nil, fmt.Errorf("cannot restore %s = %q: %w", name, value, err)
			}
		} else if value != k.settings.Get(name) {
			unapplied[name] = value
		}
	}
	return unapplied, k.node.Meta().Delete(ctx, entry.Key, entry.Version)
}
