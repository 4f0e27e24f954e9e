package cli

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"time"

	"github.com/urfave/cli/v2"

	"kahuna/client"
	"kahuna/internal/app/config"
	"kahuna/internal/app/exit"
)

// pingTimeoutDefault covers connecting, sending and the reply.
const pingTimeoutDefault = 2 * time.Second

func pingCommand() *cli.Command {
	flags := append([]cli.Flag{
		&cli.DurationFlag{Name: "timeout", Usage: "how long to wait", Value: pingTimeoutDefault}, jsonFlag(),
		&cli.BoolFlag{Name: "ready", Usage: "check that the server can serve commands: asks /readyz on admin-listen, or --addr for a timestamp"},
		&cli.StringFlag{Name: "listen", Usage: "the server's setting of this name [$KAHUNA_LISTEN]", DefaultText: config.Default().Listen},
		&cli.StringFlag{Name: "admin-listen", Usage: "the server's setting of this name [$KAHUNA_ADMIN_LISTEN]", DefaultText: config.Default().AdminListen},
	}, clientFlags()...)
	return clientCommand("ping", "", "check that a server responds: prints PONG or exits with 69", flags, counted(0, 0, ping))
}

// ping does not retry, because it reports the current state.
func ping(c *invocation) error {
	ctx, cancel := context.WithTimeout(c.ctx, c.Duration("timeout"))
	defer cancel()
	c.ctx = ctx
	if c.Bool("ready") {
		return pingReady(c)
	}
	return connected(sendPing)(c)
}

func sendPing(c *session) error {
	began := time.Now()
	reply, err := c.Client.Do(c.ctx, "PING")
	switch refusal := (*client.ServerError)(nil); {
	case errors.As(err, &refusal) && refusal.Prefix() == "NOAUTH":
		err = nil // a server that requires a password is alive
	case err == nil && reply.Text != "PONG":
		err = fmt.Errorf("unexpected reply to PING: %.100q", reply.Text)
	}
	if err != nil {
		return exit.With(exit.Unavailable, c.HintTLS(err))
	}
	return c.print("PONG", map[string]any{"addr": c.Client.Addr(), "reply": "PONG", "microseconds": time.Since(began).Microseconds()})
}

// pingReady exits with 0 only if the server can serve commands.
func pingReady(c *invocation) error {
	own, err := c.ownServer()
	if err != nil {
		return exit.With(exit.Config, err)
	}
	configured := own.File != "" || own.Given("admin-listen")
	if c.IsSet("addr") || c.variable("addr") != "" && !configured {
		return connected(requestTimestamp)(c)
	}
	addr := reachable(own.AdminListen)
	if err := getReadyz(c.ctx, addr, own); err != nil {
		return exit.With(exit.Unavailable, err)
	}
	return c.print("ready", map[string]any{"addr": addr, "reply": "ready"})
}

// requestTimestamp checks a remote server, whose admin port is unknown. A timestamp needs a quorum.
func requestTimestamp(c *session) error {
	_, err := c.Client.Do(c.ctx, "TIMESTAMP")
	if err == nil {
		return c.print("ready", map[string]any{"addr": c.Client.Addr(), "reply": "ready"})
	}
	if failure := clientFailure(err); exit.Code(failure) == exit.NoPermission {
		return failure
	}
	return exit.With(exit.Unavailable, fmt.Errorf("not ready: %w", c.HintTLS(err)))
}

func getReadyz(ctx context.Context, addr string, own *config.Config) (err error) {
	scheme, direct := "http", &http.Transport{DisableKeepAlives: true} // ignores proxy variables
	if own.AdminTLS {
		scheme = "https"
		if direct.TLSClientConfig, err = ownTLS(own); err != nil {
			return err
		}
	}
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, scheme+"://"+addr+"/readyz", nil)
	if err != nil {
		return err
	}
	response, err := direct.RoundTrip(request)
	if err != nil {
		return fmt.Errorf("cannot reach admin-listen at %s: %w; pass the server's --config or environment", addr, err)
	}
	defer response.Body.Close()
	if response.StatusCode == http.StatusOK {
		return nil
	}
	reason, _ := io.ReadAll(io.LimitReader(response.Body, 4<<10))
	return fmt.Errorf("%s replied %s: %s", addr, response.Status, bytes.TrimSpace(reason))
}
