package daemon

import (
	"os"
	"strings"

	"github.com/rs/zerolog"

	"kahuna/internal/app/config"
	"kahuna/internal/base/fs/reread"
)

// ReadPipes reads each pipe that a setting names in place of a file. That blocks until another process
// writes to the pipe, so the caller must not handle signals yet.
func ReadPipes(cfg *config.Config, log zerolog.Logger) {
	for _, v := range cfg.Values() {
		if !strings.HasSuffix(v.Key, config.FileSuffix) {
			continue
		}
		if info, err := os.Stat(v.Text); err == nil && info.Mode()&os.ModeNamedPipe != 0 {
			log.Info().Str("setting", v.Key).Str("path", v.Text).Msg("reading a pipe; the server starts when its writer has closed it")
			_, _ = reread.File(v.Text) // The user of the setting gets the same result, and reports an error.
		}
	}
}
