package cli

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"kahuna/client"
	"kahuna/internal/app/config"
	"kahuna/internal/app/exit"
)

// pingTimeoutDefault covers connecting, sending and the reply.
const pingTimeoutDefault = 2 * time.Second

func (p program) pingCommand() *cli.Command {
	flags := append([]cli.Flag{
		&cli.DurationFlag{Name: "timeout", Usage: "how long to wait", Value: pingTimeoutDefault}, jsonFlag(),
	}, clientFlags()...)
	return clientCommand("ping", "", "check that a server responds: prints PONG or exits with 69", flags, counted(0, 0, p.ping))
}

// ping does not retry, because it reports the current state.
func (p program) ping(c *cli.Context, _ []string) error {
	o, err := p.clientOptions(c)
	if err != nil {
		return err
	}
	cl := client.New(o)
	defer cl.Close()
	ctx, cancel := context.WithTimeout(c.Context, c.Duration("timeout"))
	defer cancel()
	began := time.Now()
	reply, err := cl.Do(ctx, "PING")
	switch refusal := (*client.ServerError)(nil); {
	case errors.As(err, &refusal) && refusal.Prefix() == "NOAUTH":
		err = nil // a server that requires a password is alive
	case err == nil && reply.Text != "PONG":
		err = fmt.Errorf("unexpected reply to PING: %.100q", reply.Text)
	}
	if err != nil {
		return exit.With(exit.Unavailable, hintTLS(&o, err))
	}
	return p.print(c, "PONG", map[string]any{"addr": cl.Addr(), "reply": "PONG", "microseconds": time.Since(began).Microseconds()})
}

func noFlag(string) (string, bool) { return "", false }

// onlyListen keeps only KAHUNA_LISTEN, so that other invalid settings do not affect a client.
func onlyListen(environ []string) []string {
	for _, entry := range environ {
		if strings.HasPrefix(entry, config.EnvPrefix+"LISTEN=") {
			return []string{entry}
		}
	}
	return nil
}

// reachable returns the address at which a local client reaches a server that listens on addr.
func reachable(addr string) string {
	host, port, err := net.SplitHostPort(addr)
	if err != nil {
		return addr
	}
	switch host {
	case "", "0.0.0.0":
		host = "127.0.0.1"
	case "::":
		host = "::1"
	}
	return net.JoinHostPort(host, port)
}
