package kvcopy

import (
	"context"
	"io"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tidwall/redcon"

	"kahuna/client"
	"kahuna/internal/app/remote"
	"kahuna/internal/base/clock"
)

// An export that ends while its hold is being taken waits for the hold's ID, but not for a frozen server.
func TestEndDuringHold(t *testing.T) {
	for name, test := range map[string]struct {
		delay, wait time.Duration
		released    string
	}{
		"slow":   {releaseTimeout - time.Millisecond, releaseTimeout - time.Millisecond, "7"},
		"frozen": {time.Hour, releaseTimeout, ""},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ctx, end := context.WithCancel(t.Context())
				defer end()
				released := ""
				serve := func(conn net.Conn) {
					for requests := redcon.NewReader(conn); ; {
						request, err := requests.ReadCommand()
						if err != nil {
							return
						}
						reply := "+OK\r\n"
						switch string(request.Args[1]) {
						case "HOLD":
							end()
							clock.Pause(t.Context(), test.delay)
							reply = "*2\r\n:7\r\n:1\r\n"
						case "RELEASE":
							released = string(request.Args[2])
						}
						io.WriteString(conn, reply)
					}
				}
				dial := func(context.Context, string, string) (net.Conn, error) {
					near, far := net.Pipe()
					go serve(far)
					return near, nil
				}

				began := time.Now()
				holdHistory(ctx, remote.Server{Options: client.Options{Addrs: []string{"server:1"}, Dial: dial}, Timeout: time.Minute}, 1)
				if wait := time.Since(began) - holdDelay; wait != test.wait || released != test.released {
					t.Errorf("released the hold %q after %v, want %q after %v", released, wait, test.released, test.wait)
				}
			})
		})
	}
}
