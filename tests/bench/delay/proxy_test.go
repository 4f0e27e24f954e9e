package delay

import (
	"bytes"
	"io"
	"math/rand/v2"
	"net"
	"testing"
	"time"
)

// connect returns both ends of a connection through a new proxy.
func connect(t *testing.T, roundTrip time.Duration) (p *Proxy, client, server net.Conn) {
	t.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	if p, err = Listen("127.0.0.1:0", listener.Addr().String(), roundTrip); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = p.Close() })
	if client, err = net.Dial("tcp", p.Addr()); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = client.Close() })
	if server, err = listener.Accept(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = server.Close() })
	return p, client, server
}

// fastest returns the shortest of several transfers of one byte. A slow machine can only lengthen a
// transfer, so it goes on until one takes less than limit.
func fastest(t *testing.T, from, to net.Conn, limit time.Duration) time.Duration {
	t.Helper()
	best := time.Hour
	for try := 0; try < 3 || best >= limit && try < 200; try++ {
		began := time.Now()
		if _, err := from.Write([]byte{1}); err != nil {
			t.Fatal(err)
		}
		if _, err := to.Read([]byte{0}); err != nil {
			t.Fatal(err)
		}
		best = min(best, time.Since(began))
	}
	return best
}

func TestEachDirectionTakesHalfTheRoundTrip(t *testing.T) {
	const oneWay = 10 * time.Millisecond
	_, client, server := connect(t, 2*oneWay)
	for _, ends := range [][2]net.Conn{{client, server}, {server, client}} {
		if got := fastest(t, ends[0], ends[1], 2*oneWay); got < oneWay || got >= 2*oneWay {
			t.Errorf("one way took %v, want %v", got, oneWay)
		}
	}
	_, client, server = connect(t, 0)
	if got := fastest(t, client, server, oneWay); got >= oneWay {
		t.Errorf("without a delay, one way took %v", got)
	}
}

func TestDataArrivesInOrderBeforeTheClose(t *testing.T) {
	_, client, server := connect(t, 20*time.Millisecond)
	sent := make([]byte, 16*readBytes)
	_, _ = rand.NewChaCha8([32]byte{}).Read(sent)
	go func() {
		_, _ = client.Write(sent) // the receiver notices an error
		_ = client.Close()
	}()
	if got, err := io.ReadAll(server); err != nil || !bytes.Equal(got, sent) {
		t.Errorf("received %d of %d bytes, or other bytes: %v", len(got), len(sent), err)
	}
}

func TestCloseEndsConnections(t *testing.T) {
	p, client, server := connect(t, time.Millisecond)
	if err := p.Close(); err != nil {
		t.Fatal(err)
	}
	for _, c := range []net.Conn{client, server} {
		if _, err := c.Read([]byte{0}); err == nil {
			t.Error("a connection is still open")
		}
	}
}
