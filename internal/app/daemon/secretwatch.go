package daemon

import (
	"maps"
	"time"

	"kahuna/internal/app/config"
)

// secretPollInterval is the time between two readings of the files of secrets. A change takes effect
// within two intervals.
const secretPollInterval = 3 * time.Second

// secretWatch detects changes in the files of secrets. It compares their content, so it does not matter
// whether a file is rewritten or a symbolic link is swapped. It never reads the settings file, whose
// edits wait for SIGHUP.
type secretWatch struct {
	cfg *config.Config
	// handled is the last reading that took effect, and previous is the last reading.
	handled, previous secretReading
}

type secretReading struct {
	values  map[string]string // see reloadable
	problem string
}

func (r secretReading) equal(other secretReading) bool {
	return r.problem == other.problem && maps.Equal(r.values, other.values)
}

// newSecretWatch returns a watch for the files of a configuration whose values are in effect.
func newSecretWatch(cfg config.Config, values map[string]string) *secretWatch {
	return &secretWatch{cfg: &cfg, handled: secretReading{values: maps.Clone(values)}}
}

// poll returns a configuration to apply if the files have changed, and otherwise nil. A change counts
// once two readings in a row agree, which skips a file that is being written. The error describes the
// files that are unusable, once per change.
func (w *secretWatch) poll() (*config.Config, error) {
	next, err := w.cfg.RereadSecrets()
	reading := secretReading{values: reloadable(next)}
	if err != nil {
		reading.problem = err.Error()
	}
	settled := reading.equal(w.previous)
	w.previous = reading
	if !settled || reading.equal(w.handled) {
		return nil, nil
	}
	w.cfg, w.handled = next, reading
	return next, err
}
