package commands

import (
	"context"
	"time"

	"kahuna/commands/command"
	"kahuna/internal/cluster/gc"
)

// retentionSetting is the CONFIG name of the history retention, which applies to the whole cluster.
const retentionSetting = "history-retention-ms"

// Retention reads and changes how long the cluster keeps history. *gc.History implements it.
type Retention interface {
	Retention() time.Duration
	// SetRetention overrides the configured retention. Zero ends the override.
	SetRetention(ctx context.Context, d time.Duration) error
}

// parseRetention validates a value of retentionSetting.
func parseRetention(p *command.Parser, value []byte) time.Duration {
	milli, reason := integerSetting(value, gc.MinRetention.Milliseconds(), gc.MaxRetention.Milliseconds())
	if reason != "" && string(value) != "0" {
		failSetting(p, retentionSetting, reason)
	}
	return time.Duration(milli) * time.Millisecond
}
