package cli

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/urfave/cli/v2"

	"kahuna/client"
	"kahuna/internal/app/exit"
	"kahuna/internal/base/text"
	"kahuna/internal/cluster/status/health"
)

const (
	statusTimeoutDefault  = 3 * time.Second
	statusIntervalDefault = 2 * time.Second
	statusIntervalMin     = 100 * time.Millisecond
)

func statusCommand() *cli.Command {
	flags := append([]cli.Flag{
		&cli.BoolFlag{Name: "watch", Usage: "repeat until interrupted; with --json, print one line per report"},
		&cli.DurationFlag{Name: "interval", Usage: "time between the reports of --watch", Value: statusIntervalDefault},
		&cli.DurationFlag{Name: "timeout", Usage: "how long to wait for each server", Value: statusTimeoutDefault}, jsonFlag(),
	}, clientFlags()...)
	command := clientCommand("status", "", "show the health of the cluster", flags, counted(0, 0, status))
	command.Description = "Exit codes: 0 healthy; 1 degraded; 2 something is unavailable, or no server responds;\n" +
		"64 invalid command line; 65 rejected by the server; 77 permission denied."
	return command
}

var verdictCodes = map[health.Verdict]int{health.Degraded: exit.Degraded, health.Unavailable: exit.Down}

func status(c *invocation) error {
	o, err := c.clientOptions()
	if err != nil {
		return err
	}
	if c.Duration("interval") < statusIntervalMin {
		return usage(fmt.Errorf("--interval is %v, must be at least %v", c.Duration("interval"), statusIntervalMin))
	}
	ctx := c.ctx
	if c.Bool("watch") {
		var release context.CancelFunc
		ctx, release = signal.NotifyContext(ctx, os.Interrupt, syscall.SIGTERM)
		defer release()
	}
	for {
		report, err := fetchStatus(ctx, o, c.Duration("timeout"))
		if ctx.Err() != nil {
			return nil
		}
		if err == nil {
			err = printStatus(c, report)
		}
		if err != nil {
			return err
		}
		if !c.Bool("watch") {
			return verdictError(report.Verdict)
		}
		select {
		case <-time.After(c.Duration("interval")):
		case <-ctx.Done():
			return nil
		}
	}
}

func verdictError(v health.Verdict) error {
	if code := verdictCodes[v]; code != 0 {
		return exit.With(code, nil)
	}
	return nil
}

// fetchStatus returns the report of the first server that reaches a majority, or else of the first
// that responds. If none responds, the report says so.
func fetchStatus(ctx context.Context, o client.Options, timeout time.Duration) (*health.Report, error) {
	var stale *health.Report
	var failure error
	for _, addr := range o.Addrs {
		one := o
		one.Addrs = []string{addr}
		report, err := askStatus(ctx, one, timeout)
		switch _, rejected := errors.AsType[*client.ServerError](err); {
		case rejected && !client.Unchanged(err) && !client.Uncertain(err):
			return nil, clientFailure(fmt.Errorf("CLUSTER STATUS at %s failed: %w", addr, err))
		case err != nil:
			failure = hintTLS(&one, err)
		case !report.Stale:
			return report, nil
		case stale == nil:
			stale = report
		}
	}
	if stale != nil {
		return stale, nil
	}
	return &health.Report{Verdict: health.Unavailable, Reason: "no server returned a report: " + failure.Error(), Time: time.Now().UnixMilli()}, nil
}

func askStatus(ctx context.Context, o client.Options, timeout time.Duration) (*health.Report, error) {
	cl := client.New(o)
	defer cl.Close()
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	reply, err := cl.Do(ctx, "CLUSTER", "STATUS")
	if err != nil {
		return nil, err
	}
	report := new(health.Report)
	if err := json.Unmarshal([]byte(reply.Text), report); err != nil {
		return nil, fmt.Errorf("cannot decode the reply to CLUSTER STATUS: %w", err)
	}
	return report, nil
}

func printStatus(c *invocation, r *health.Report) error {
	if c.Bool("json") {
		return c.encodeJSON(r)
	}
	screen := formatStatus(r)
	if c.Bool("watch") && text.IsTerminal(c.out) {
		screen = "\x1b[H\x1b[2J" + screen // clears the terminal
	} else if c.Bool("watch") {
		screen += "\n"
	}
	_, err := io.WriteString(c.out, screen)
	return err
}
