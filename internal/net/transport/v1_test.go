package transport

import (
	"bufio"
	"errors"
	"net"
	"sync/atomic"
	"testing"
)

// dialV1 performs the handshake of 94260ee, without a secret.
func dialV1(t *testing.T, b *Network, clusterID string) (net.Conn, error) {
	t.Helper()
	conn := dialTo(t, b)
	h := hello{version: version{1, 0}, mode: modeOpen, purpose: purposeCalls, ident: identity{clusterID, "old", "old:1"}}
	err := writeMessage(conn, magic[:], h.encode())
	_, challengeErr := readAnswer(conn, answerChallenge)
	if err := errors.Join(err, challengeErr, writeMessage(conn, nil, []byte{proofBytes})); err != nil {
		t.Fatal(err)
	}
	_, err = readAnswer(conn, answerWelcome)
	return conn, err
}

func TestMembersOfVersion1AreRefusedAfterTheUpgrade(t *testing.T) {
	var upgraded atomic.Bool
	b := node(t, "b", newHandler(), secret(""), cluster("one"), func(c *Config) { c.RefuseV1 = upgraded.Load })
	// call sends a request and waits for the response.
	call := func(conn net.Conn, id uint64) error {
		if _, err := conn.Write(appendFrame(nil, kindRequest, id, make([]byte, deadlineBytes), []byte(otherKind+"echo x"))); err != nil {
			return err
		}
		r := frameReader{src: bufio.NewReader(conn), max: 1 << 10}
		_, err := r.next(nil)
		return err
	}
	early, err := dialV1(t, b, "one")
	if err = errors.Join(err, call(early, 1)); err != nil {
		t.Fatalf("before the upgrade: %v", err)
	}

	upgraded.Store(true)
	if err := call(early, 2); err == nil {
		t.Error("a connection from before the upgrade is still served")
	}
	var refused ErrRefused
	if _, err := dialV1(t, b, "one"); !errors.As(err, &refused) || refused.Reason != errRefusedV1.Error() {
		t.Errorf("the handshake of a former member returned %v", err)
	}
	joining, err := dialV1(t, b, "")
	if err = errors.Join(err, call(joining, 1)); err != nil {
		t.Errorf("a node that is about to join: %v", err)
	}
	mustCall(t, node(t, "a", newHandler(), secret(""), cluster("one")), b.LocalAddr(), otherKind+"echo in", "in")
}
