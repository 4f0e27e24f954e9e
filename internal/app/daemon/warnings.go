package daemon

import (
	"syscall"

	"github.com/rs/zerolog"

	"kahuna/internal/app/config"
	"kahuna/internal/cluster/membership"
)

// warnOfExposure warns about client listeners that accept remote clients without a password.
func warnOfExposure(cfg *config.Config, log zerolog.Logger) {
	if cfg.ProtectedMode || cfg.RequirePass != "" {
		return
	}
	for _, l := range []config.Value{
		{Key: "listen", Text: cfg.Listen},
		{Key: "cluster-listen", Text: cfg.ClusterListen},
	} {
		if !membership.Loopback(l.Text) {
			log.Warn().Str(l.Key, l.Text).Msg("listening beyond loopback without a password: any client that can connect has full access; set requirepass")
		}
	}
}

// filesReserved estimates the file descriptors that the store, the log and peers need.
const filesReserved = 1024

// warnOfFileLimit warns if the open file limit is too low for clients-max.
func warnOfFileLimit(cfg *config.Config, log zerolog.Logger) {
	var limit syscall.Rlimit
	if err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit); err != nil {
		return // a failed accept is logged when it happens
	}
	if need := uint64(cfg.ClientsMax + filesReserved); uint64(limit.Cur) < need {
		log.Warn().Uint64("limit", uint64(limit.Cur)).Uint64("needed", need).Int("clients-max", cfg.ClientsMax).
			Msg("the open file limit is too low for clients-max: raise it (ulimit -n) or lower clients-max")
	}
}
