package daemon

import (
	"errors"
	"fmt"
	"net"
	"os"
	"syscall"

	"github.com/rs/zerolog"

	"kahuna/internal/app/config"
	"kahuna/internal/base/fs/privatetmp"
	"kahuna/internal/cluster/logdir"
)

// Check returns the errors in cfg, and in the files that it names, that would keep a server from
// starting. It writes nothing and binds no port, so it can run beside the server.
func Check(cfg *config.Config) error {
	_, tlsErr := loadServerTLS(cfg, zerolog.Nop())
	_, backupErr := backupPlan(cfg, "")
	return errors.Join(checkDataDir(cfg.DataDir), checkListeners(cfg), tlsErr, backupErr)
}

// LogCheckWarnings logs the likely mistakes in a valid configuration.
func LogCheckWarnings(cfg *config.Config, log zerolog.Logger) {
	warnOfSecrets(cfg, log)
	warnOfUnitPaths(cfg, log)
}

func checkDataDir(dir string) error {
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
	// Any user may check the settings, also one who cannot read the data.
	if err := logdir.Check(dir); !errors.Is(err, os.ErrPermission) {
		return err
	}
	return nil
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
			if _, err := peerConfig(cfg, addr, zerolog.Nop()); err != nil {
				return err
			}
		}
	}
	return nil
}
