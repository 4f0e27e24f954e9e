package daemon

import (
	"crypto/x509"
	"encoding/pem"
	"os"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"kahuna/internal/app/config"
)

// certificateExpiries exports the expiry of the configured certificates. It reads the files on
// every scrape, so replaced certificates show without a restart.
type certificateExpiries map[string]string // file name by setting; empty if it is not set

var certificateExpiry = prometheus.NewDesc("kahuna_certificate_expiry_timestamp_seconds",
	"Unix time at which the first of the certificates in the setting's file expires, including CA files.", []string{"setting"}, nil)

func newCertificateExpiries(cfg *config.Config) certificateExpiries {
	files := certificateExpiries{
		"peer-tls-cert-file": cfg.PeerTLSCertFile, "peer-tls-ca-file": cfg.PeerTLSCAFile, "backup-s3-ca-file": cfg.BackupS3.CAFile,
	}
	if cfg.ServesTLS() {
		files["tls-cert-file"], files["tls-ca-cert-file"] = cfg.TLSCertFile, cfg.TLSCACertFile
	}
	return files
}

// Describe implements prometheus.Collector.
func (c certificateExpiries) Describe(to chan<- *prometheus.Desc) { to <- certificateExpiry }

// Collect implements prometheus.Collector. A file without a certificate yields no sample.
func (c certificateExpiries) Collect(to chan<- prometheus.Metric) {
	for setting, file := range c {
		if end := firstExpiry(file); !end.IsZero() {
			to <- prometheus.MustNewConstMetric(certificateExpiry, prometheus.GaugeValue, float64(end.Unix()), setting)
		}
	}
}

func firstExpiry(file string) (first time.Time) {
	rest, _ := os.ReadFile(file) // an unreadable file yields no sample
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
