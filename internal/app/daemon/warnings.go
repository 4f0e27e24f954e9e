package daemon

import (
	"path/filepath"
	"strings"

	"github.com/rs/zerolog"

	"kahuna/internal/app/config"
	"kahuna/internal/cluster/membership"
)

// warnOfExposure warns about client listeners beyond loopback without a password, which either refuse or admit everyone.
func warnOfExposure(cfg *config.Config, log zerolog.Logger) {
	if cfg.RequirePass != "" {
		return
	}
	consequence := "any client that can connect has full access; set requirepass"
	if cfg.ProtectedMode {
		consequence = "clients on other hosts, or outside this container, are refused unless the cluster stores a password; " +
			"set requirepass (KAHUNA_REQUIREPASS), or admit all with KAHUNA_PROTECTED_MODE=false"
	}
	for _, l := range listenAddresses(cfg)[:2] {
		if !membership.Loopback(l.Text) {
			log.Warn().Str(l.Key, l.Text).Msg("listening beyond loopback without a password: " + consequence)
		}
	}
}

// warnOfImpliedTLS names the other ports beyond loopback that refuse plain clients because of listen-tls.
func warnOfImpliedTLS(cfg *config.Config, log zerolog.Logger) {
	if !cfg.ListenTLS {
		return
	}
	if !cfg.Given("cluster-listen-tls") && !membership.Loopback(cfg.ClusterListen) {
		log.Warn().Str("cluster-listen", cfg.ClusterListen).
			Msg("listen-tls makes the cluster port require TLS too; set cluster-listen-tls to true, or to false if its clients are plain")
	}
	if !cfg.AdminTLS && !membership.Loopback(cfg.AdminListen) {
		log.Warn().Str("admin-listen", cfg.AdminListen).
			Msg("listen-tls makes the console refuse plain HTTP from other hosts; to use it there, set admin-listen-tls or add an HTTPS proxy")
	}
}

// warnOfSecrets warns about secrets that end with white space, and about files that an operator would
// rotate in vain.
func warnOfSecrets(cfg *config.Config, log zerolog.Logger) {
	for _, key := range cfg.PaddedSecrets() {
		log.Warn().Str("setting", key).Msg("the secret ends with white space, which counts as part of it; remove that unless it is intended")
	}
	for _, text := range cfg.Overridden() {
		log.Warn().Msg(text + ", so a change of the file has no effect; remove one of the two")
	}
}

// These directories are restricted by deploy/kahuna.service.
var (
	unitHidden   = []string{"/home", "/root", "/run/user", "/tmp", "/var/tmp"}
	unitReadOnly = []string{"/boot", "/efi", "/etc", "/usr"}
)

// unitStateDir is the StateDirectory of deploy/kahuna.service.
const unitStateDir = "/var/lib/kahuna"

// warnOfUnitPaths warns about paths that work in a shell, but not in the systemd unit.
func warnOfUnitPaths(cfg *config.Config, log zerolog.Logger) {
	for _, v := range cfg.Values() {
		key, path := v.Key, v.Text
		written := key == "data-dir" || key == targetSetting
		if file := cfg.SecretFile(key); file != "" {
			key, path = key+config.FileSuffix, file
		} else if !written && key != "config" && !strings.HasSuffix(key, config.FileSuffix) {
			continue
		}
		var restriction string
		if dir := enclosing(unitHidden, path); dir != "" {
			restriction = "hides " + dir
		} else if dir := enclosing(unitReadOnly, path); dir != "" && written {
			restriction = "makes " + dir + " read-only"
		} else {
			continue
		}
		log.Warn().Str("setting", key).Str("path", path).
			Msg("the systemd unit " + restriction + "; if the node runs in that unit, choose another path or override the unit")
	}
}

// enclosing returns the one of dirs that contains an absolute path or the target of its links, or "".
func enclosing(dirs []string, path string) string {
	if !filepath.IsAbs(path) {
		return ""
	}
	target, _ := filepath.EvalSymlinks(path) // A missing path has no target.
	for _, dir := range dirs {
		if strings.HasPrefix(filepath.Clean(path)+"/", dir+"/") || strings.HasPrefix(target+"/", dir+"/") {
			return dir
		}
	}
	return ""
}
