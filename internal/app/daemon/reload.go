package daemon

import (
	"context"

	"github.com/rs/zerolog"

	"kahuna/internal/app/config"
)

// reloader applies changed settings to a running server.
type reloader struct {
	// applied has the value of each setting as it was last loaded and applied. Comparing with it, and
	// not with the live value, keeps a CONFIG SET in effect until the same setting changes in the file.
	applied map[string]string
	// set changes a setting, and reports false if that needs a restart.
	set func(name, value string) (bool, error)
	log zerolog.Logger
}

// reloadable returns the settings of cfg in the form that CONFIG SET takes.
func reloadable(cfg *config.Config) map[string]string {
	values := map[string]string{}
	for _, v := range cfg.Values() {
		values[v.Key] = v.Text
	}
	values["protected-mode"] = map[bool]string{true: "yes", false: "no"}[cfg.ProtectedMode]
	values["requirepass"] = cfg.RequirePass // Values hides it
	return values
}

func (r *reloader) run(ctx context.Context, reloads <-chan *config.Config) {
	for {
		select {
		case <-ctx.Done():
			return
		case cfg := <-reloads:
			r.apply(cfg)
		}
	}
}

// apply logs only the names of settings, because a value can be a password.
func (r *reloader) apply(cfg *config.Config) {
	var changed, pending []string
	values := reloadable(cfg)
	for _, setting := range config.Settings() {
		name := setting.Key
		if values[name] == r.applied[name] {
			continue
		}
		switch live, err := r.set(name, values[name]); {
		case err != nil:
			r.log.Error().Err(err).Str("setting", name).Msg("cannot apply a reloaded setting; keeping its previous value")
		case live:
			r.applied[name], changed = values[name], append(changed, name)
		default:
			pending = append(pending, name)
		}
	}
	if len(pending) > 0 {
		r.log.Warn().Strs("settings", pending).Msg("some changed settings take effect only after a restart")
	}
	r.log.Info().Strs("changed", changed).Msg("reloaded the settings")
}
