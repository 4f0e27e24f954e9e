package cli

import (
	"context"
	"fmt"
	"io"
	"slices"
	"time"

	"kahuna/internal/app/exit"
	"kahuna/internal/base/clock"
	"kahuna/internal/base/text"
	"kahuna/internal/cluster/placement"
	"kahuna/internal/cluster/status/health"
)

// awaitCaughtUp returns the second of two reports in a row that leave nothing to wait for, and logs each new reason
// for waiting. One report is not enough, because it can rest on polls from before a restart.
func awaitCaughtUp(ctx context.Context, fetch func() (*health.Report, error), interval time.Duration, log io.Writer) (*health.Report, error) {
	for last := "no report"; ; {
		report, err := fetch()
		if err != nil {
			return nil, err
		}
		reason := report.Pending()
		switch {
		case reason == "" && last == "":
			return report, nil
		case reason != "" && reason != last:
			fmt.Fprintf(log, "waiting: %s\n", text.Escape(reason))
		}
		last = reason
		if !clock.Pause(ctx, interval) {
			return nil, ctx.Err()
		}
	}
}

// outlastRemoval returns a function that fetches a report from addrs. A node exits once it has left, so a wait for its
// removal would never end at its own address. If a leaving node has sent a report, and later none of addrs does, the
// function therefore asks the members that stay. It fails if they send none either, because they may never accept this client.
func outlastRemoval(addrs []string, fetch func(addrs []string) (*health.Report, error)) func() (*health.Report, error) {
	var cluster string
	var staying []string
	return func() (*health.Report, error) {
		report, err := fetch(addrs)
		if err != nil {
			return nil, err
		}
		if others := stayingAddresses(report); len(others) > 0 {
			cluster, staying = report.ClusterID, others
		}
		if current(report) || len(staying) == 0 {
			return report, nil
		}
		other, err := fetch(staying)
		switch {
		case err != nil || other.ClusterID == cluster:
			return other, err
		case report.ClusterID != "":
			return report, nil
		}
		return nil, exit.With(exit.Down, fmt.Errorf("the node that was leaving has stopped, and the other members have not confirmed its removal (%s); "+
			"repeat the command with the address of another member", text.Escape(other.Reason)))
	}
}

// stayingAddresses returns the client addresses of the members that are not leaving, if a leaving node has made the report.
func stayingAddresses(r *health.Report) (addrs []string) {
	leaving := placement.Leaving.String()
	if !slices.ContainsFunc(r.Nodes, func(n health.Node) bool { return n.Name == r.SeenBy && n.Status == leaving }) {
		return nil
	}
	for _, n := range r.Nodes {
		if n.Status != leaving {
			addrs = append(addrs, n.Address)
		}
	}
	return addrs
}
