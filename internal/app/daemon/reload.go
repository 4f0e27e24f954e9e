package daemon

import (
	"context"
	"maps"
	"strings"
	"time"

	"kahuna/commands/command"
	"kahuna/internal/app/config"
	"kahuna/internal/cluster/settings"
)

// reloader applies changed settings to a running server.
type reloader struct {
	*kahunaNode
	// applied has the value of each setting as it was last loaded and applied. Comparing with it, and
	// not with the live value, keeps a CONFIG SET in effect until the same setting changes in the file.
	applied map[string]string
	secrets *secretWatch
}

// reloadedSetting is a value that a reload has applied, as config.Values and SecretFile show it.
type reloadedSetting struct{ text, file string }

// reloadable returns the settings of cfg in the form that CONFIG SET takes. A setting that names a
// cluster secret includes the file's content.
func reloadable(cfg *config.Config) map[string]string {
	values := map[string]string{}
	for _, v := range cfg.Values() {
		values[v.Key] = v.Text
	}
	maps.Copy(values, cfg.Secrets())
	values["protected-mode"] = command.YesNo(cfg.ProtectedMode)
	secret, alternate, err := clusterSecrets(cfg)
	if err != nil { // It counts as a change, so that set reports it.
		alternate = []byte(err.Error())
	}
	values[secretSetting] += string(secret)
	values[alternateSecretSetting] += string(alternate)
	return values
}

func (r *reloader) run(ctx context.Context, reloads <-chan *config.Config) {
	poll := time.NewTicker(secretPollInterval)
	defer poll.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case cfg := <-reloads:
			r.secrets = newSecretWatch(*cfg, reloadable(cfg))
			r.apply(cfg)
		case <-poll.C:
			cfg, err := r.secrets.poll()
			if err != nil {
				r.log.Error().Err(err).Msg("cannot read a secret again; keeping its previous value")
			}
			if cfg != nil {
				r.apply(cfg)
			}
		}
	}
}

// apply logs only the names of settings, because a value can be a password.
func (r *reloader) apply(cfg *config.Config) {
	var changed, pending []string
	warnOfSecrets(cfg, r.log)
	values := reloadable(cfg)
	for _, v := range cfg.Values() {
		if values[v.Key] == r.applied[v.Key] {
			continue
		}
		switch live, err := r.set(v.Key, values[v.Key], cfg); {
		case err != nil:
			r.log.Error().Err(err).Str("setting", v.Key).Msg("cannot apply a reloaded setting; keeping its previous value")
		case live:
			r.applied[v.Key] = values[v.Key]
			r.reloaded.Store(v.Key, reloadedSetting{v.Text, cfg.SecretFile(v.Key)})
			changed = append(changed, v.Key)
		default:
			pending = append(pending, v.Key)
		}
	}
	own, table := declaredValues(cfg), config.ByKey()
	for key, started := range declaredValues(r.cfg) {
		needsRestart := table[key].Agreement != config.SameIfGiven && !isBackupSetting(key)
		if needsRestart {
			own[key] = started
		}
	}
	if password := r.applied[settings.Password]; password != "" {
		own[settings.Password] = fingerprint(password)
	}
	r.settings.Configure(own)
	if len(pending) > 0 {
		r.log.Warn().Strs("settings", pending).Msg("some changed settings take effect only after a restart")
	}
	r.log.Info().Strs("changed", changed).Msg("reloaded the settings")
}

func isBackupSetting(key string) bool { return strings.HasPrefix(key, "backup-") }

// set applies one changed setting of cfg. It reports false if that needs a restart.
func (r *reloader) set(key, value string, cfg *config.Config) (live bool, err error) {
	handler := r.handler.Load()
	switch {
	case (key == settings.Password || key == backupKeySetting) && value == "":
		return false, nil // A template that lost the line must not open a running node or its backups.
	case key == settings.Password:
		if err := handler.Auth().CheckReplaced(value); err != nil {
			return false, err
		}
		handler.Auth().Configure(value)
		r.password.Store(&value)
	case key == eventsSetting || key == retentionSetting || key == replicationSetting:
		// apply declares them to the cluster.
	case key == secretSetting || key == alternateSecretSetting:
		return r.setSecrets(cfg)
	case isBackupSetting(key):
		return true, r.setBackups(cfg)
	default:
		return handler.SetConfig(key, value)
	}
	return true, nil
}

func (r *reloader) setSecrets(cfg *config.Config) (live bool, err error) {
	secret, alternate, err := clusterSecrets(cfg)
	if err != nil || secret == nil || r.cfg.ClusterSecretFile == "" {
		return false, err
	}
	r.network.SetSecrets(secret, alternate)
	r.health.SecretsChanged()
	return true, nil
}

func (r *reloader) setBackups(cfg *config.Config) error {
	plan, err := backupPlan(cfg, r.node.Identity().Node())
	if err != nil {
		return err
	}
	if cfg.BackupEncryptionKey != "" {
		r.backups.SetEncryptionKey(cfg.BackupEncryptionKey)
	}
	r.backups.SetPlan(plan)
	return nil
}
