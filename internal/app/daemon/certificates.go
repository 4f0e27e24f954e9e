package daemon

import (
	"context"
	"fmt"

	"kahuna/internal/base/clock"
	"kahuna/internal/cluster/status/health"
	"kahuna/internal/net/certs"
)

// checkCertificate returns why others would refuse the certificate of a setting. source may be nil.
func checkCertificate(setting string, source *certs.Source) error {
	if source == nil {
		return nil
	}
	if _, err := source.Problem(); err != nil {
		return fmt.Errorf("%s: others would refuse this certificate: %w; replace it", setting, err)
	}
	return nil
}

// watchCertificates verifies the node's certificates until ctx ends. Open connections outlast a certificate, so
// otherwise only the next restart would show that it has expired. forClients may be nil.
func (k *kahunaNode) watchCertificates(ctx context.Context, forClients *certs.Source) {
	sources := []struct {
		setting string
		*certs.Source
	}{{health.PeerCertificate, k.peerCertificates}, {health.ClientCertificate, forClients}}
	logged := map[string]bool{}
	for ok := true; ok; ok = clock.Pause(ctx, secretPollInterval) {
		var unusable []health.UnusableCertificate
		for _, s := range sources {
			if s.Source == nil {
				continue
			}
			s.Current() // reads the files
			inUse, err := s.Problem()
			if err != nil {
				unusable = append(unusable, health.UnusableCertificate{Setting: s.setting, Error: err.Error(), InUse: inUse})
			}
			if inUse && !logged[s.setting] {
				k.log.Error().Err(err).Str("setting", s.setting).Msg("others refuse this node's certificate on new connections; replace it")
			}
			logged[s.setting] = inUse
		}
		k.unusableCertificates.Store(&unusable)
	}
}

// certificateProblems implements health.Deps.Certificates.
func (k *kahunaNode) certificateProblems() []health.UnusableCertificate {
	if unusable := k.unusableCertificates.Load(); unusable != nil {
		return *unusable
	}
	return nil
}
