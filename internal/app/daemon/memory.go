package daemon

import (
	"os"
	"time"

	"github.com/rs/zerolog"

	"kahuna/internal/app/config"
	"kahuna/internal/base/memory"
	"kahuna/server"
)

// memoryBudgetMin is the smallest budget that holds under any load.
const memoryBudgetMin = 256 << 20

// newClientPool returns the pool for the commands and replies of all clients, or nil if there is no
// budget. One connection may hold its largest request, transaction and reply at the same time.
func newClientPool(cfg *config.Config) *memory.Pool {
	if cfg.MemoryBytes == 0 {
		return nil
	}
	request := server.CommandCost(cfg.Server.MaxRequestBytes, 1)
	connection := int64(request + max(cfg.Commands.QueuedBytes, cfg.Transactions.WorkingBytesMax) + 2*cfg.Commands.ReplyBytes)
	return memory.NewPool(memory.PoolConfig{
		Bytes: cfg.MemoryBytes / 8, AccountBytes: max(connection, cfg.MemoryBytes/4), Timeout: cfg.Router.Timeout,
	})
}

// logLoweredLimits logs the defaults that the memory budget has lowered.
func logLoweredLimits(cfg *config.Config, log zerolog.Logger) {
	lowered := cfg.Lowered()
	if len(lowered) == 0 {
		return
	}
	event := log.Info().Int64("memory-bytes-max", cfg.MemoryBytes)
	for _, v := range lowered {
		event = event.Str(v.Key, v.Text)
	}
	event.Msg("the memory budget is below 2 GiB, which lowers these limits; raise memory-bytes-max or set a limit explicitly")
}

// governMemory keeps the Go runtime within the budget until stop is called.
func governMemory(cfg *config.Config, clients *memory.Pool, log zerolog.Logger) (stop func()) {
	if cfg.MemoryBytes == 0 {
		return func() {}
	}
	if cfg.MemoryBytes < memoryBudgetMin {
		log.Warn().Int64("memory-bytes-max", cfg.MemoryBytes).
			Msg("the memory budget is below 256 MiB, and a heavy load of large values can exceed it; give the node more memory")
	}
	sampled := log.Sample(&zerolog.BurstSampler{Burst: 1, Period: time.Minute})
	return memory.StartGovernor(memory.GovernorConfig{
		Budget: cfg.MemoryBytes, KeepLimit: os.Getenv("GOMEMLIMIT") != "", KeepPercent: os.Getenv("GOGC") != "",
		OnPressure: func(on bool) {
			clients.SetPressure(on)
			if on {
				sampled.Warn().Int64("memory-bytes-max", cfg.MemoryBytes).
					Msg("memory is nearly exhausted and large commands are delayed; raise memory-bytes-max if this persists")
			}
		},
	}).Close
}
