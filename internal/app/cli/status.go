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
	"kahuna/internal/app/remote"
	"kahuna/internal/base/async/taskgroup"
	"kahuna/internal/base/clock"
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
		&cli.BoolFlag{Name: "wait", Usage: "wait until all nodes are up, all replicas have caught up, and drains and removals have finished"},
		&cli.DurationFlag{Name: "interval", Usage: "time between the reports of --watch and --wait", Value: statusIntervalDefault},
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
	switch {
	case err != nil:
		return err
	case c.Duration("interval") < statusIntervalMin:
		return usage(fmt.Errorf("--interval is %v, must be at least %v", c.Duration("interval"), statusIntervalMin))
	case c.Bool("watch") && c.Bool("wait"):
		return usage(errors.New("--watch and --wait exclude each other"))
	case c.Bool("watch"):
		return watchStatus(c, o)
	}
	fetch := func(addrs []string) (*health.Report, error) {
		o := o
		o.Addrs = addrs
		return fetchStatus(c.ctx, o, c.Duration("timeout"))
	}
	var report *health.Report
	if c.Bool("wait") {
		report, err = awaitCaughtUp(c.ctx, outlastRemoval(o.Addrs, fetch), c.Duration("interval"), c.log)
	} else {
		report, err = fetch(o.Addrs)
	}
	if err == nil {
		err = printStatus(c, report)
	}
	if err == nil && report.Verdict != health.Healthy {
		err = exit.With(verdictCodes[report.Verdict], nil)
	}
	return err
}

func watchStatus(c *invocation, o client.Options) error {
	ctx, release := signal.NotifyContext(c.ctx, os.Interrupt, syscall.SIGTERM)
	defer release()
	for {
		report, err := fetchStatus(ctx, o, c.Duration("timeout"))
		if ctx.Err() != nil {
			return nil
		}
		if err == nil {
			err = printStatus(c, report)
		}
		if err != nil || !clock.Pause(ctx, c.Duration("interval")) {
			return err
		}
	}
}

// answer is what one server returned: a report, a rejection, or a failure to respond.
type answer struct {
	addr              string
	report            *health.Report
	rejected, failure error
}

// fetchStatus asks all servers at once and combines their answers.
func fetchStatus(ctx context.Context, o client.Options, timeout time.Duration) (*health.Report, error) {
	return combineAnswers(taskgroup.Map(o.Addrs, func(addr string) answer {
		one := o
		one.Addrs = []string{addr}
		report, err := askStatus(ctx, one, timeout)
		_, replied := errors.AsType[*client.ServerError](err)
		if replied && !client.Unchanged(err) && !client.Uncertain(err) {
			return answer{addr: addr, rejected: fmt.Errorf("CLUSTER STATUS at %s failed: %w", addr, err)}
		}
		return answer{addr: addr, report: report, failure: hintCertificate(remote.Server{Options: one}.HintTLS(err))}
	}))
}

// combineAnswers returns the report of the first server that reaches a majority, or else of the first
// that has one. The report is degraded unless all servers that respond belong to its cluster. Without
// any report, a rejection is an error.
func combineAnswers(answers []answer) (*health.Report, error) {
	var best *answer
	for i := range answers {
		if a := &answers[i]; a.report != nil && (best == nil || !current(best.report) && current(a.report)) {
			best = a
		}
	}
	if best == nil {
		return withoutReport(answers)
	}
	r := best.report
	for _, a := range answers {
		switch {
		case a.rejected != nil:
			r.Degrade(a.rejected.Error())
		case a.failure != nil:
			r.Warnings = append(r.Warnings, fmt.Sprintf("%s returned no report: %v", a.addr, a.failure))
		case a.report.ClusterID != "" && r.ClusterID != "" && a.report.ClusterID != r.ClusterID:
			r.Degrade(fmt.Sprintf("%s belongs to cluster %s, but %s to cluster %s; both grant the same locks",
				a.addr, a.report.ClusterID, best.addr, r.ClusterID))
		}
	}
	return r, nil
}

// current reports whether the node that made a report reaches a majority.
func current(r *health.Report) bool { return r.ClusterID != "" && !r.Stale }

func withoutReport(answers []answer) (*health.Report, error) {
	for _, a := range answers {
		if a.rejected != nil {
			return nil, clientFailure(a.rejected)
		}
	}
	reason := "no server returned a report: " + answers[len(answers)-1].failure.Error()
	return &health.Report{Verdict: health.Unavailable, Reason: reason, Time: time.Now().UnixMilli()}, nil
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
