package transport

import (
	"bufio"
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// rawCall sends a request on a connection whose handshake is complete, and waits for the response.
func rawCall(conn net.Conn) error {
	if _, err := conn.Write(appendFrame(nil, kindRequest, 1, make([]byte, deadlineBytes), []byte(otherKind+"echo x"))); err != nil {
		return err
	}
	r := frameReader{src: bufio.NewReader(conn), max: 1 << 10}
	_, err := r.next(nil)
	return err
}

// upgradable returns a setting for the version before strictVersion, and the function that finalizes.
func upgradable() (setting func(*Config), finalize func()) {
	var v atomic.Int32
	v.Store(strictVersion - 1)
	return func(c *Config) { c.ClusterVersion = func() int { return int(v.Load()) } }, func() { v.Store(strictVersion) }
}

func strict(c *Config) { c.ClusterVersion = func() int { return strictVersion } }

// keys configures a node without a secret.
func keys(required bool, texts ...string) func(*Config) {
	var all [][]byte
	for _, text := range texts {
		all = append(all, []byte(text))
	}
	return func(c *Config) { c.Secret, c.Keys = nil, func() ([][]byte, bool) { return all, required } }
}

// tap records all bytes that a node's outgoing connections carry.
type tap struct {
	mu   sync.Mutex
	seen []byte
}

type tappedConn struct {
	net.Conn
	tap *tap
}

func (p *tap) add(b []byte) { p.mu.Lock(); defer p.mu.Unlock(); p.seen = append(p.seen, b...) }

func (p *tap) saw(text string) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return bytes.Contains(p.seen, []byte(text))
}

func (p *tap) install(c *Config) {
	c.Dial = func(ctx context.Context, addr string) (net.Conn, error) {
		conn, err := new(net.Dialer).DialContext(ctx, "tcp", addr)
		return tappedConn{conn, p}, err
	}
}

func (c tappedConn) Write(b []byte) (int, error) { c.tap.add(b); return c.Conn.Write(b) }

func (c tappedConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	c.tap.add(b[:n])
	return n, err
}

// The cluster version does not matter, because a node may have missed the finalization.
func TestTrafficIsEncryptedIfNodesExchangeProofs(t *testing.T) {
	for name, c := range map[string]struct {
		dialer, listener func(*Config)
		readable         bool
	}{
		"a secret":                 {secret(string(testSecret)), strict, false},
		"a password at one end":    {keys(false, "member"), keys(true, "member"), false},
		"a password at the other":  {keys(true, "member"), keys(false, "member"), false},
		"no secret or no password": {keys(false, "member"), keys(false, "member"), true},
	} {
		var seen tap
		h := newHandler()
		h.stream = func(_ context.Context, _ []byte, body io.Reader) ([]byte, error) { return io.ReadAll(body) }
		a, b := node(t, "a", newHandler(), c.dialer, seen.install), node(t, "b", h, c.listener)
		mustCall(t, a, b.LocalAddr(), otherKind+"echo called", "called")
		if _, err := a.Stream(t.Context(), b.LocalAddr(), nil, strings.NewReader("streamed")); err != nil {
			t.Fatal(name, err)
		}
		for _, text := range []string{"called", "streamed"} {
			if seen.saw(text) != c.readable {
				t.Errorf("%s: %q is readable: %v, want %v", name, text, !c.readable, c.readable)
			}
		}
	}
}

// relay returns an address from which one connection is passed on to b. After the challenge, change may wrap both ends.
func relay(t *testing.T, b *Network, edit func(hello []byte), change func(near, far net.Conn) (net.Conn, net.Conn)) string {
	l, far := listen(t, "127.0.0.1:0"), dialTo(t, b)
	go func() {
		near, err := l.Accept()
		if l.Close(); err != nil {
			return
		}
		defer near.Close()
		_, hello, _ := readHello(near)
		edit(hello)
		_ = writeMessage(far, magic[:], hello)
		challenge, _ := readMessage(far)
		edit(challenge[1:])
		_ = writeMessage(near, nil, challenge)
		near, far := change(near, far)
		go func() { _, _ = io.Copy(far, near) }()
		_, _ = io.Copy(near, far)
	}()
	return l.Addr().String()
}

func TestRelayCanNeitherDecryptNorDowngrade(t *testing.T) {
	settings, err := throwawayTLS()
	if err != nil {
		t.Fatal(err)
	}
	keep, downgrade := func([]byte) {}, func(message []byte) { message[2] = versionMinor - 1 }
	pass := func(near, far net.Conn) (net.Conn, net.Conn) { return near, far }
	decrypt := func(near, far net.Conn) (net.Conn, net.Conn) {
		return tls.Server(near, settings), tls.Client(far, settings)
	}
	a, b, _ := pair(t)
	mustCall(t, a, relay(t, b, keep, pass), otherKind+"echo x", "x")
	for name, addr := range map[string]string{"decrypt": relay(t, b, keep, decrypt), "downgrade": relay(t, b, downgrade, pass)} {
		if _, err := a.Call(t.Context(), addr, []byte(otherKind+"echo x")); !IsWrongSecret(err) {
			t.Errorf("%s: the call returned %v", name, err)
		}
	}
}

func TestBothEndsProveThePassword(t *testing.T) {
	for name, c := range map[string]struct {
		a, b     func(*Config)
		connects bool
	}{
		"the password":             {keys(true, "member", "old", "new"), keys(true, "new"), true},
		"a member's old password":  {keys(true, "member", "new"), keys(true, "member", "old"), true},
		"a member without one":     {keys(true, "member", "new"), keys(false, "member"), true},
		"another password":         {keys(true, "member", "new"), keys(true, "old"), false},
		"no password":              {keys(true, "member", "new"), keys(false), false},
		"the password as a secret": {keys(true, string(testSecret)), secret(string(testSecret)), false},
	} {
		a, b := node(t, "a", newHandler(), c.a, strict), node(t, "b", newHandler(), c.b, strict)
		for from, to := range map[*Network]*Network{a: b, b: a} {
			if _, err := from.Call(t.Context(), to.LocalAddr(), []byte(otherKind+"echo x")); (err == nil) != c.connects {
				t.Errorf("%s: the call of %s returned %v", name, from.cfg.NodeID, err)
			}
		}
	}
}

func TestOnlyUnprovenConnectionsEndWithTheFinalization(t *testing.T) {
	version, finalize := upgradable()
	b := node(t, "b", newHandler(), keys(true, "password"), version)
	member, stranger := node(t, "member", newHandler(), keys(true, "password")), node(t, "stranger", newHandler(), keys(false))
	mustCall(t, member, b.LocalAddr(), otherKind+"echo x", "x")
	mustCall(t, stranger, b.LocalAddr(), otherKind+"echo x", "x")
	finalize()
	mustCall(t, member, b.LocalAddr(), otherKind+"echo x", "x")
	if _, err := stranger.Call(t.Context(), b.LocalAddr(), []byte(otherKind+"echo x")); err == nil {
		t.Error("an unproven connection is still served")
	}
}

// A wrong password occupies one of the few handshakes that a host may have at a time.
func TestGuessesOfThePasswordAreSlow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPipes()
		a, b := p.node(t, "a", newHandler(), keys(true, "guess")), p.node(t, "b", newHandler(), keys(true, "password"), strict)
		defer p.close(t, a)
		defer p.close(t, b)
		if _, err := a.Call(t.Context(), "b", []byte(otherKind)); !errors.Is(err, ErrRefused{errWrongPassword.Error()}) {
			t.Fatal(err)
		}
		for _, want := range []int{1, 0} {
			time.Sleep(wrongPasswordPause - time.Millisecond)
			if got := b.stats().Unauthenticated; got != want {
				t.Errorf("%d handshakes, want %d", got, want)
			}
		}
	})
}

func TestOnlyAuthenticatedNodesClaim(t *testing.T) {
	same := secret(string(testSecret))
	for name, c := range map[string]struct {
		dialer, listener func(*Config)
		own              string // the listener's cluster
		member           bool
		want             []string
	}{
		"a claim":              {same, same, "one", true, []string{"b"}},
		"an address of join":   {same, same, "one", false, nil},
		"a claim on a new one": {same, same, "", true, []string{"b"}},
		"a probe of a new one": {same, same, "", false, nil},
		"the same cluster":     {same, same, "two", true, nil},
		"another secret":       {secret("another secret of 16 bytes"), same, "one", true, nil},
		"the password":         {keys(true, "member", "p"), keys(true, "other", "p"), "one", true, []string{"b"}},
		"another password":     {keys(true, "q"), keys(true, "p"), "one", true, nil},
		"nothing to prove":     {keys(false), keys(false), "one", true, []string{"b"}},
	} {
		reports := make(chan string, 2)
		report := func(c *Config) {
			c.OnClaim = func(_ string, proven bool) {
				if proven {
					reports <- c.NodeID
				}
			}
		}
		a := node(t, "a", newHandler(), c.dialer, cluster("two"), report, func(cfg *Config) { cfg.IsMember = func(string) bool { return c.member } })
		b := node(t, "b", newHandler(), c.listener, cluster(c.own), report)
		_, _ = a.Call(t.Context(), b.LocalAddr(), []byte(otherKind+"echo x"))
		var got []string
		for len(reports) > 0 {
			got = append(got, <-reports)
		}
		if slices.Sort(got); !slices.Equal(got, c.want) {
			t.Errorf("%s: the reports are %q, want %q", name, got, c.want)
		}
	}
}

func TestClustersWithoutACommonKeyRecognizeEachOther(t *testing.T) {
	for own, foreign := range map[string]bool{"one": true, "two": false, "": false} {
		claims := make(chan bool, 8)
		a := node(t, "a", newHandler(), keys(true, "key of two"), cluster("two"), func(c *Config) { c.IsMember = func(string) bool { return true } })
		b := node(t, "b", newHandler(), keys(true), strict, cluster(own), func(c *Config) { c.OnClaim = func(_ string, proven bool) { claims <- proven } })
		if _, err := a.Call(t.Context(), b.LocalAddr(), []byte(otherKind+"echo x")); err == nil || IsForeign(err) != foreign {
			t.Errorf("a listener of cluster %q: got %v", own, err)
		}
		if unproven := len(claims) > 0 && !<-claims; unproven != (own != "two") {
			t.Errorf("a listener of cluster %q has reported a claim without a proof: %v", own, unproven)
		}
	}
}
