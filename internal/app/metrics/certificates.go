package metrics

import (
	"crypto/x509"
	"encoding/pem"
	"time"

	"kahuna/internal/base/fs/reread"
)

// certificateMetrics adds the expiry of the configured certificates. It reads the files on every
// scrape, so replaced certificates show without a restart.
func (c *Collector) certificateMetrics(e *scrape) {
	cfg := c.Config
	files := map[string]string{
		"peer-tls-cert-file": cfg.PeerTLSCertFile, "peer-tls-ca-file": cfg.PeerTLSCAFile, "backup-s3-ca-file": cfg.BackupS3.CAFile,
	}
	if cfg.ServesTLS() {
		files["tls-cert-file"], files["tls-ca-cert-file"] = cfg.TLSCertFile, cfg.TLSCACertFile
	}
	expiry := e.add("certificate_expiry_timestamp_seconds",
		"Unix time at which the first of the certificates in the setting's file expires, including CA files.", "setting")
	for setting, file := range files {
		if end := firstExpiry(file); !end.IsZero() {
			expiry.gauge(float64(end.Unix()), setting)
		}
	}
}

func firstExpiry(file string) (first time.Time) {
	rest, _ := reread.File(file) // an unreadable file yields no sample
	for {
		var block *pem.Block
		block, rest = pem.Decode(rest)
		if block == nil {
			return first
		}
		if cert, err := x509.ParseCertificate(block.Bytes); err == nil && (first.IsZero() || cert.NotAfter.Before(first)) {
			first = cert.NotAfter
		}
	}
}
