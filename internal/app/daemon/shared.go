package daemon

import (
	"context"
	"slices"
	"strconv"
	"strings"
	"time"

	"kahuna/commands"
	"kahuna/internal/app/config"
	"kahuna/internal/cluster/gc"
	"kahuna/internal/cluster/meta"
	"kahuna/internal/cluster/placement"
	"kahuna/internal/cluster/settings"
	"kahuna/internal/redis/acl"
	"kahuna/internal/redis/auth"
	"kahuna/internal/state/fsm"
)

// The declared settings that this package refers to by name. config.Agreement selects what a node declares.
const (
	eventsSetting      = "notify-keyspace-events"
	retentionSetting   = "history-retention-ms"
	replicationSetting = "replication-factor"
	leaderZonesSetting = "leader-zones"
	endpointSetting    = "backup-s3-endpoint"
	backupKeySetting   = "backup-encryption-key"
	targetSetting      = "backup-target"
	fullSetting        = "backup-full-schedule"
	incrementalSetting = "backup-incremental-schedule"
)

// declaredValues returns what a node with the configuration cfg declares to its cluster. Nodes of different
// releases compare these texts, so the form of a released one must not change.
func declaredValues(cfg *config.Config) settings.Values {
	own, table, secrets := settings.Values{}, config.ByKey(), cfg.Secrets()
	for _, v := range cfg.Values() {
		s := table[v.Key]
		if !declares(cfg, s) {
			continue
		}
		switch {
		case s.Agreement == config.SameOrAbsent && !cfg.Given(s.Key):
			own[s.Key] = ""
		case s.Secret():
			own[s.Key] = fingerprint(secrets[s.Key])
		case s.Key == endpointSetting: // A URL can contain credentials.
			own[s.Key] = fingerprint(strings.TrimSuffix(v.Text, "/"))
		case s.Key == eventsSetting:
			own[s.Key] = commands.CanonicalEvents(v.Text)
		default:
			own[s.Key] = v.Text
		}
	}
	if cfg.GC.Restoring {
		own[settings.Restoring] = "true"
	}
	return own
}

// declares reports whether a node with the configuration cfg declares the setting s.
func declares(cfg *config.Config, s config.Setting) bool {
	switch {
	case s.Key == settings.Password: // An empty password is none, even if it is given.
		return cfg.RequirePass != ""
	case s.Agreement == config.SameIfGiven:
		return cfg.Given(s.Key)
	case s.Agreement == config.SameWithTarget:
		return cfg.BackupTarget != ""
	}
	return s.Agreement != 0
}

// fingerprint returns the first 24 bits of a secret's hash, in the form of an ACL rule. They show that
// two secrets differ, but are too few to confirm a guess.
func fingerprint(secret string) string { return acl.HashPassword(secret)[:len("#")+6] }

func milliseconds(d time.Duration) string { return strconv.FormatInt(d.Milliseconds(), 10) }

func parseMilliseconds(text string) time.Duration {
	n, _ := strconv.ParseInt(text, 10, 64) // Only valid values are declared and stored.
	return time.Duration(n) * time.Millisecond
}

// sharedSettings connects the settings that the cluster stores to their subsystems, and adds those that the nodes
// only compare.
func (k *kahunaNode) sharedSettings(h *commands.Handler) []settings.Setting {
	history := k.node.GC().History()
	all := []settings.Setting{
		{Name: settings.Password, Local: true, Storage: k.defaultUserStorage(h.Auth())},
		{Name: eventsSetting, Apply: h.SetEvents},
		{Name: commands.AuditPrefixesSetting, Local: true, Apply: h.SetAuditPrefixes},
		{Name: retentionSetting, Default: milliseconds(gc.DefaultConfig().Retention), Storage: retentionStorage(history),
			Apply: func(value string) { history.SetDefaultRetention(parseMilliseconds(value)) }},
		{Name: replicationSetting, Default: strconv.Itoa(k.cfg.Replication), Local: true, Storage: k.replicationStorage()},
		{Name: leaderZonesSetting, Local: true, Storage: k.leaderZonesStorage()},
		sequenceSkip(h),
	}
	for _, s := range config.Settings() {
		stored := slices.ContainsFunc(all, func(other settings.Setting) bool { return other.Name == s.Key })
		if s.Agreement != 0 && !stored {
			all = append(all, settings.Setting{Name: s.Key, Local: true,
				PresenceMatters: s.Agreement == config.SameOrAbsent, Redundant: s.Agreement == config.SeveralOrNone})
		}
	}
	return all
}

func (k *kahunaNode) defaultUserStorage(users *auth.Service) *settings.Storage {
	const key = auth.KeyPrefix + acl.Default
	return &settings.Storage{Key: key, Store: users.SetPassword, Load: func() (string, bool) {
		entry, found, _ := k.node.Meta().LocalGet(key)
		return string(entry.Value), found
	}}
}

func retentionStorage(history *gc.History) *settings.Storage {
	return &settings.Storage{
		Key: gc.HistoryKey,
		Load: func() (string, bool) {
			override := history.RetentionOverride()
			return milliseconds(override), override > 0
		},
		Store: func(ctx context.Context, value string) error {
			return history.SetRetention(ctx, parseMilliseconds(value))
		},
	}
}

func (k *kahunaNode) replicationStorage() *settings.Storage {
	return &settings.Storage{
		Key: meta.StateKey,
		Load: func() (string, bool) {
			state, _, _ := k.node.Meta().LocalState()
			if state == nil {
				return "", false
			}
			return strconv.Itoa(state.Replication), true
		},
		Store: func(ctx context.Context, value string) error {
			factor, _ := strconv.Atoi(value) // CONFIG SET has checked it.
			return k.node.Operator().SetReplicationFactor(ctx, factor)
		},
	}
}

func (k *kahunaNode) leaderZonesStorage() *settings.Storage {
	return &settings.Storage{
		Key: meta.StateKey,
		Load: func() (string, bool) {
			state, _, _ := k.node.Meta().LocalState()
			if state == nil {
				return "", false
			}
			return strings.Join(state.LeaderZones, ","), true
		},
		Store: func(ctx context.Context, value string) error {
			zones, _ := placement.ParseLeaderZones(value) // CONFIG SET has checked it.
			return k.node.Operator().SetLeaderZones(ctx, zones)
		},
	}
}

// sharedTunables returns the CONFIG parameters of the shared settings that package commands does not
// know.
func (k *kahunaNode) sharedTunables() []commands.Tunable {
	shared := func(name string, least, most int64) commands.Tunable {
		t := commands.WholeNumber{Name: name, Least: least, Most: most}.Tunable()
		t.Get = func() string { return k.settings.Get(name) }
		t.Shared = true
		return t
	}
	retention := shared(retentionSetting, gc.MinRetention.Milliseconds(), gc.MaxRetention.Milliseconds())
	checkRange := retention.Check
	retention.Check = func(value string) (func(), string) {
		if value == "0" { // It ends the override.
			return nil, ""
		}
		return checkRange(value)
	}
	leaderZones := commands.Tunable{Name: leaderZonesSetting, Shared: true, Get: func() string { return k.settings.Get(leaderZonesSetting) }}
	leaderZones.Check = func(value string) (func(), string) {
		if _, err := placement.ParseLeaderZones(value); err != nil {
			return nil, err.Error()
		}
		return nil, ""
	}
	return []commands.Tunable{retention, leaderZones, shared(replicationSetting, 1, placement.MaxReplicas), k.sequenceSkipTunable()}
}

// startSettings applies the cluster's settings and keeps following them.
func (k *kahunaNode) startSettings(h *commands.Handler) {
	n := k.node
	k.settings.Start(settings.Deps{
		NodeID: n.Identity().Node(), Meta: n.Meta(), Settings: k.sharedSettings(h), Timeout: k.cfg.Router.Timeout, Logger: k.log,
		Serving: n.Upgrading, Founding: n.Membership().Founding, Unreachable: n.Status().Unreachable, Leads: k.leads,
		RequirePassword: h.Auth().RequirePassword, AdoptPassword: h.Auth().Adopt, UsersPrefix: auth.KeyPrefix,
		LoadUsers: func() { _ = h.Auth().Load() }, // Follow reports the errors.
		PushCommit: func() {
			if r := n.Replica(fsm.Meta); r != nil {
				r.ProposeEmpty()
			}
		},
	}, declaredValues(k.cfg))
	k.startCatchUp(h)
	k.background(k.settings.Run)
}

// leads reports whether a node is known to lead a partition.
func (k *kahunaNode) leads(node string) bool {
	router := k.node.Router()
	return slices.ContainsFunc(router.State().Ranges, func(r placement.Range) bool { return router.KnownLeader(r.ID) == node })
}

// findings returns the differences between the nodes' settings, and unsafe settings of this node, for kahuna status.
func (k *kahunaNode) findings() (problems, warnings []string) {
	user := k.handler.Load().Auth().Users.Default().User()
	optionalCertificates := k.cfg.TLSAuthClientsUser != config.TLSUserOff && !k.cfg.DemandsCertificates()
	if optionalCertificates && user.Open() && user.Unrestricted() {
		warnings = append(warnings, "certificates select users, but a client without one becomes the default user, which has all rights and no password; set requirepass")
	}
	if skip := k.handler.Load().SequenceSkip.Load(); skip > 0 {
		warnings = append(warnings, DescribeSequenceSkip(skip))
	}
	for _, d := range k.settings.Differences() {
		if d.Severe {
			problems = append(problems, d.Text)
		} else {
			warnings = append(warnings, d.Text)
		}
	}
	return problems, warnings
}
