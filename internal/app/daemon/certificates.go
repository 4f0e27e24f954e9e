package daemon

import (
	"crypto/x509"
	"encoding/pem"
	"os"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"kahuna/internal/app/config"
)

// certificateEnds tells when the certificates of the settings end, from their files: new ones count without a restart.
type certificateEnds map[string]string // file by setting

var certificateEnd = prometheus.NewDesc("kahuna_certificate_expiry_timestamp_seconds",
	"When the certificate in the file of a setting ends, in Unix time; the first to end if there are several.", []string{"setting"}, nil)

func newCertificateEnds(cfg *config.Config) certificateEnds {
	files := certificateEnds{}
	if cfg.ListenTLS || cfg.ClusterTLS {
		files["tls-cert-file"] = cfg.TLSCertFile
	}
	if cfg.PeerTLSCertFile != "" {
		files["peer-tls-cert-file"] = cfg.PeerTLSCertFile
	}
	return files
}

// Describe names the metric.
func (c certificateEnds) Describe(to chan<- *prometheus.Desc) { to <- certificateEnd }

// Collect reads the files. One without a certificate has no metric.
func (c certificateEnds) Collect(to chan<- prometheus.Metric) {
	for setting, file := range c {
		if end := firstEnd(file); !end.IsZero() {
			to <- prometheus.MustNewConstMetric(certificateEnd, prometheus.GaugeValue, float64(end.Unix()), setting)
		}
	}
}

func firstEnd(file string) (first time.Time) {
	rest, _ := os.ReadFile(file) // without it there is nothing to tell
	for {
		var block *pem.Block
		if block, rest = pem.Decode(rest); block == nil {
			return first
		}
		if cert, err := x509.ParseCertificate(block.Bytes); err == nil && (first.IsZero() || cert.NotAfter.Before(first)) {
			first = cert.NotAfter
		}
	}
}
