package transport

import (
	"crypto/ed25519"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"slices"
	"sync"
)

const (
	roleDialer   = "dialer"
	roleListener = "listener"
)

// proofsMax limits the proofs in one message, and so the guesses that one handshake can test.
const proofsMax = 4

// prove returns the proofs of a role for the first proofsMax keys. The transcript has everything exchanged so far.
func prove(role string, transcript []byte, keys ...[]byte) (proofs []byte) {
	for _, key := range keys[:min(len(keys), proofsMax)] {
		mac := hmac.New(sha256.New, key)
		mac.Write(putString(nil, role))
		mac.Write(transcript)
		proofs = mac.Sum(proofs)
	}
	return proofs
}

// provenKey returns the first of the keys that has a valid proof, or nil.
func provenKey(role string, transcript, proofs []byte, keys [][]byte) []byte {
	proofs = proofs[:min(len(proofs), proofsMax*proofBytes)]
	for _, key := range keys {
		want := prove(role, transcript, key)
		for proof := range slices.Chunk(proofs, proofBytes) {
			if hmac.Equal(proof, want) {
				return key
			}
		}
	}
	return nil
}

// throwawayTLS returns the settings for TLS whose ends authenticate by proofs. Nobody verifies the certificate.
var throwawayTLS = sync.OnceValues(func() (*tls.Config, error) {
	public, private, keyErr := ed25519.GenerateKey(rand.Reader)
	cert, err := x509.CreateCertificate(rand.Reader, new(x509.Certificate), new(x509.Certificate), public, private)
	return &tls.Config{
		Certificates:       []tls.Certificate{{Certificate: [][]byte{cert}, PrivateKey: private}},
		InsecureSkipVerify: true, MinVersion: tls.VersionTLS13, SessionTicketsDisabled: true, DynamicRecordSizingDisabled: true,
	}, errors.Join(keyErr, err)
})

// encrypt continues the connection in TLS. It returns a value that only the two ends of that TLS session share. A
// proof that covers the value is useless to a relay, which would have a different session with each node.
func (s *secured) encrypt(side tlsSide) (binding []byte, err error) {
	settings, err := throwawayTLS()
	if err != nil {
		return nil, err
	}
	if err := s.startTLS(side, settings); err != nil {
		return nil, err
	}
	state := s.conn.(*tls.Conn).ConnectionState()
	return state.ExportKeyingMaterial("EXPORTER-kahuna-peer", nil, sha256.Size)
}
