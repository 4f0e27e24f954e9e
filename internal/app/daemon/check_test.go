package daemon

import (
	"strings"
	"testing"

	"github.com/rs/zerolog"

	"kahuna/internal/app/config"
)

func TestCheckWarnings(t *testing.T) {
	for want, change := range map[string]func(*config.Config){
		"": func(c *config.Config) {
			c.ListenTLS, c.TLSKeyFile, c.BackupTarget = true, "/etc/kahuna/key", "/homes/backups"
		},
		"outside this container":  func(c *config.Config) { c.Listen = ":6379" },
		"set cluster-listen-tls":  func(c *config.Config) { c.ListenTLS, c.ClusterListen = true, ":6380" },
		"set admin-listen-tls":    func(c *config.Config) { c.ListenTLS, c.AdminListen = true, ":6382" },
		"hides /home":             func(c *config.Config) { c.TLSKeyFile = "/home/operator/key" },
		"hides /var/tmp":          func(c *config.Config) { c.BackupTarget = "/var/tmp" },
		"makes /etc read-only":    func(c *config.Config) { c.DataDir = "/etc/kahuna/data" },
		"ends with white space":   func(c *config.Config) { c.RequirePass = "password " },
		`"setting":"data-dir","p`: func(c *config.Config) { c.DataDir = "/srv/../tmp/data" },
	} {
		cfg := config.Default()
		change(cfg)
		var log strings.Builder
		LogCheckWarnings(cfg, zerolog.New(&log))
		if !strings.Contains(log.String(), want) || want == "" && log.Len() > 0 {
			t.Errorf("logged %q, want %q", log.String(), want)
		}
	}
}
