package daemon

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"syscall"

	"github.com/rs/zerolog"

	"kahuna/internal/app/config"
	"kahuna/internal/base/fs/privatetmp"
	"kahuna/internal/cluster/logdir"
	"kahuna/internal/cluster/membership"
	"kahuna/internal/cluster/status/health"
)

// Check returns the errors in cfg, and in the files that it names, that would keep a server from
// starting or others from connecting to it. It writes nothing and binds no port, so it can run beside the server.
func Check(cfg *config.Config) error {
	source, tlsErr := loadServerTLS(cfg, zerolog.Nop())
	tlsErr = cmp.Or(tlsErr, checkCertificate(health.ClientCertificate, source))
	_, backupErr := backupPlan(cfg, "")
	return errors.Join(checkDataDir(cfg.DataDir, mayCreateFiles), checkClaimed(cfg), checkPeerProof(cfg), checkListeners(cfg), tlsErr, backupErr)
}

// LogCheckWarnings logs the likely mistakes in a valid configuration.
func LogCheckWarnings(cfg *config.Config, log zerolog.Logger) {
	warnOfExposure(cfg, log)
	warnOfImpliedTLS(cfg, log)
	warnOfSecrets(cfg, log)
	warnOfUnitPaths(cfg, log)
	if reason := mayDifferForNode(cfg.DataDir); reason != "" && checkWritable(cfg.DataDir, mayCreateFiles) != nil {
		log.Warn().Str("path", cfg.DataDir).Msg("this user cannot create files in data-dir, but the node may be able to, because " + reason)
	}
}

func checkDataDir(dir string, access accessFunc) error {
	if err := privatetmp.Check(dir); err != nil {
		return fmt.Errorf("data-dir: %w", err)
	}
	info, err := os.Stat(dir)
	if err == nil && !info.IsDir() {
		err = syscall.ENOTDIR
	}
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return fmt.Errorf("data-dir = %q cannot be used: %w", dir, err)
	}
	if err := logdir.Check(dir); err != nil && !errors.Is(err, os.ErrPermission) {
		return err
	}
	if mayDifferForNode(dir) != "" {
		return nil
	}
	if err := checkWritable(dir, access); err != nil {
		return unusableDataDir(dir, err)
	}
	return nil
}

// mayDifferForNode returns why the node may be able to write a data directory even if this process cannot, or "".
func mayDifferForNode(dir string) (reason string) {
	_, err := os.Stat(dir)
	switch {
	case hiddenByOwner(dir):
		return "the directory belongs to another user; repeat the check as the node's user with sudo -u, or give that user the directory with chown -R"
	case errors.Is(err, os.ErrNotExist) && !filepath.IsAbs(dir):
		return "the path is relative; repeat the check in the node's working directory"
	case createdByUnit(dir, unitStateDir):
		return "the systemd unit creates " + unitStateDir + "; without the unit, create it for the node's user"
	}
	return ""
}

// hiddenByOwner reports whether a data directory belongs to another user, and this one cannot read the node's data. Any
// user may check the settings, and the permissions of such a user say nothing about the node's.
func hiddenByOwner(dir string) bool {
	info, err := os.Stat(dir)
	if err != nil || int(info.Sys().(*syscall.Stat_t).Uid) == os.Geteuid() {
		return false
	}
	_, err = membership.ReadIdentity(dir)
	return errors.Is(err, os.ErrPermission)
}

// createdByUnit reports whether dir is in the unit's state directory, and systemd has yet to create that for the node's user.
func createdByUnit(dir, stateDir string) bool {
	_, err := os.Stat(stateDir)
	return errors.Is(err, os.ErrNotExist) && enclosing([]string{stateDir}, dir) != ""
}

func checkListeners(cfg *config.Config) error {
	taken := map[string]string{}
	for _, l := range listenAddresses(cfg) {
		addr, err := net.ResolveTCPAddr("tcp", l.Text)
		if err != nil {
			return bindError(l.Key, l.Text, err)
		}
		if addr.IP == nil {
			addr.IP = net.IPv6unspecified
		}
		if other := taken[addr.String()]; other != "" && addr.Port != 0 {
			return samePortError(other, l)
		}
		taken[addr.String()] = l.Key
		if l.Key == "peer-listen" {
			_, source, err := peerConfig(cfg, addr, zerolog.Nop())
			if err := cmp.Or(err, checkCertificate(health.PeerCertificate, source)); err != nil {
				return err
			}
		}
	}
	return nil
}
