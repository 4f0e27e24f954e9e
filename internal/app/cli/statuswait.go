package cli

import (
	"context"
	"fmt"
	"io"
	"slices"
	"time"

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
// function therefore asks the members that stay.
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
		if err != nil || other.ClusterID == cluster {
			return other, err
		}
		return report, nil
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
