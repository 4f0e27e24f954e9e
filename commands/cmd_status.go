package commands

import (
	"context"
	"encoding/json"

	"kahuna/internal/cluster/status/health"
)

// Health reports the state of the cluster. *health.Service implements it.
type Health interface {
	Report(ctx context.Context, traffic bool) *health.Report
}

func parseClusterStatus(p *parser) request {
	traffic := p.is("TRAFFIC")
	p.end()
	return request{run: func(ctx context.Context, c *call) error {
		report, err := json.Marshal(c.s.h.health.Report(ctx, traffic))
		if err == nil {
			c.w.Bulk(report)
		}
		return err
	}}
}
