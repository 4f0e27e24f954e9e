package transport

import (
	"bytes"
	"crypto/rand"
	"errors"
	"net"
	"strings"
	"sync/atomic"
	"testing"

	"kahuna/internal/op"
)

// dialAs performs the handshake of a build with a minor version, without a secret.
func dialAs(t *testing.T, b *Network, minor uint16, clusterID string) (net.Conn, error) {
	t.Helper()
	conn := dialTo(t, b)
	h := hello{version: version{1, minor}, mode: modeOpen, purpose: purposeCalls, ident: identity{clusterID, "old", "old:1"}}
	if err := writeMessage(conn, magic[:], h.encode()); err != nil {
		t.Fatal(err)
	}
	if _, err := readAnswer(conn, answerChallenge); err != nil {
		return conn, err
	}
	if err := writeMessage(conn, nil, []byte{proofBytes}); err != nil {
		t.Fatal(err)
	}
	_, err := readAnswer(conn, answerWelcome)
	return conn, err
}

func TestEachClusterVersionHasAMinorVersion(t *testing.T) {
	if got := (version{versionMajor, versionMinor}).clusterVersionMax(); got != op.Newest.Number() {
		t.Errorf("the protocol announces cluster version %d, want %s", got, op.Newest)
	}
	if got := (version{versionMajor, uint16(len(oldReleases))}).clusterVersionMax(); got != op.Oldest.Number() {
		t.Errorf("the oldest accepted peer supports cluster version %d, want %s", got, op.Oldest)
	}
}

func TestNothingIsSentToOldReleases(t *testing.T) {
	own := handshaker{identity: identity{"one", "a", "a:1"}, random: rand.Reader}
	for minor, want := range []error{ErrOldRelease{"1.0.0"}, ErrOldRelease{"1.1.0"}, ErrOldRelease{"1.2.0"}, ErrOldRelease{"1.3.0"}, ErrOldRelease{"1.4.0"}, ErrOldRelease{"1.5.0"}, ErrOldRelease{"1.6.0"}, ErrOldRelease{"1.7.0 or 1.8.0"}, ErrOldRelease{"1.9.0"}, nil} {
		challenge := append([]byte{answerChallenge, versionMajor, 0, byte(minor), 0}, make([]byte, nonceBytes)...)
		var answers bytes.Buffer
		old := handshaker{identity: identity{"one", "old", "old:1"}}
		if err := errors.Join(writeMessage(&answers, nil, challenge), old.welcome(&answers, nil, nil)); err != nil {
			t.Fatal(err)
		}
		if err := own.dialHandshake(replaying(&answers), purposeCalls); !errors.Is(err, want) {
			t.Errorf("the handshake with minor version %d returned %v, want %v", minor, err, want)
		}
	}
}

func TestOldMembersAreRefusedAfterTheUpgrade(t *testing.T) {
	var clusterVersion atomic.Int32
	clusterVersion.Store(versionMinor)
	b := node(t, "b", newHandler(), secret(""), cluster("one"), func(c *Config) {
		c.ClusterVersion = func() int { return int(clusterVersion.Load()) }
	})
	early, err := dialAs(t, b, versionMinor-1, "one")
	if err = errors.Join(err, rawCall(early)); err != nil {
		t.Fatalf("before the upgrade: %v", err)
	}

	var refused ErrRefused
	if _, err := dialAs(t, b, versionMinor-2, "one"); !errors.As(err, &refused) || !strings.Contains(refused.Reason, "runs release 1.9.0, which is too old") {
		t.Errorf("the handshake of release 1.9.0 returned %v", err)
	}

	clusterVersion.Store(versionMinor + 1)
	if err := rawCall(early); err == nil {
		t.Error("a connection from before the upgrade is still served")
	}
	if _, err := dialAs(t, b, versionMinor-1, "one"); !errors.As(err, &refused) || !strings.Contains(refused.Reason, "supports only version 10") {
		t.Errorf("the handshake of a former member returned %v", err)
	}
	joining, err := dialAs(t, b, versionMinor-1, "")
	if err = errors.Join(err, rawCall(joining)); err != nil {
		t.Errorf("a node that is about to join: %v", err)
	}
	mustCall(t, node(t, "a", newHandler(), secret(""), cluster("one")), b.LocalAddr(), otherKind+"echo in", "in")
}
