package daemon

import (
	"github.com/rs/zerolog"

	"kahuna/internal/app/config"
	"kahuna/internal/cluster/membership"
)

// warnOfExposure warns about client listeners that accept remote clients without a password.
func warnOfExposure(cfg *config.Config, log zerolog.Logger) {
	if cfg.ProtectedMode || cfg.RequirePass != "" {
		return
	}
	for _, l := range listenAddresses(cfg)[:2] {
		if !membership.Loopback(l.Text) {
			log.Warn().Str(l.Key, l.Text).Msg("listening beyond loopback without a password: any client that can connect has full access; set requirepass")
		}
	}
}

// warnOfOverriddenFiles warns about files that an operator would rotate in vain.
func warnOfOverriddenFiles(cfg *config.Config, log zerolog.Logger) {
	for _, text := range cfg.Overridden() {
		log.Warn().Msg(text + ", so a change of the file has no effect; remove one of the two")
	}
}
