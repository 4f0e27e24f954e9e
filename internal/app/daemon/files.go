package daemon

import (
	"math"
	"syscall"

	"github.com/rs/zerolog"

	"kahuna/internal/app/config"
)

// openFileLimit returns how many files the process may open. The Go runtime has already raised the
// soft limit to the hard one.
func openFileLimit() int {
	var limit syscall.Rlimit
	if syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit) != nil {
		return math.MaxInt32
	}
	return int(min(limit.Cur, math.MaxInt32))
}

// clientsWithin returns how many client connections fit a limit of open files. The rest is reserved
// for the store's tables, the log, peers and the admin port, because failing to open a table or a
// log segment stops the node. The reserve is an eighth of the limit, and at least 1,024 files or
// half of the limit.
func clientsWithin(files int) int { return files - max(files/8, min(1024, files/2)) }

// fitClients lowers clients-max to what the limit of open files allows.
func fitClients(cfg *config.Config, files int, log zerolog.Logger) {
	if most := clientsWithin(files); cfg.Server.MaxClients > most {
		log.Warn().Int("open-files", files).Int("requested", cfg.Server.MaxClients).Int("clients-max", most).
			Msg("lowered clients-max to fit the open file limit; raise the limit (ulimit -n) to allow more clients")
		cfg.Server.MaxClients = most
	}
}
