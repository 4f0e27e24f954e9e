package transport

import (
	"context"
	"net"
	"net/netip"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// fakeHost is a connection that knows its address.
type fakeHost struct {
	net.Conn
	addr string
}

func TestDialerOutlastsTheNameServers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		answers := make(chan string, 1)
		d := &dialer{
			lookup: func(ctx context.Context, _, host string) (ips []netip.Addr, err error) {
				answer := <-answers
				switch answer {
				case "silence":
					<-ctx.Done()
					return nil, &net.DNSError{Name: host, Err: answer, IsTimeout: true}
				case "failure", "unknown":
					return nil, &net.DNSError{Name: host, Err: answer, IsNotFound: answer == "unknown"}
				}
				for ip := range strings.FieldsSeq(answer) {
					ips = append(ips, netip.MustParseAddr(ip))
				}
				return ips, nil
			},
			connect: func(ctx context.Context, _, addr string) (net.Conn, error) {
				if strings.HasPrefix(addr, "[") { // IPv6 packets are dropped.
					<-ctx.Done()
					return nil, ctx.Err()
				}
				return fakeHost{addr: addr}, ctx.Err()
			},
		}
		for _, step := range []struct{ answer, want string }{
			{"silence", "lookup peer: no answer from the name servers"},
			{"192.0.2.1", "192.0.2.1:7"},
			{"silence", "192.0.2.1:7"},
			{"failure", "192.0.2.1:7"},
			{"2001:db8::1 192.0.2.2", "192.0.2.2:7"},
			{"unknown", "lookup peer: unknown"},
			{"failure", "lookup peer: failure"},
		} {
			answers <- step.answer
			ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
			conn, err := d.dial(ctx, "peer:7")
			cancel()
			if err != nil {
				conn = fakeHost{addr: err.Error()}
			}
			if got := conn.(fakeHost).addr; got != step.want {
				t.Errorf("after %q: got %q, want %q", step.answer, got, step.want)
			}
			time.Sleep(2 * lookupTimeout)
		}
	})
}
