package admin

import (
	"context"
	"encoding/json"

	"kahuna/commands/command"
)

func parseClusterStatus(p *command.Parser) command.Request {
	traffic := p.Is("TRAFFIC")
	p.End()
	return command.Request{Run: func(ctx context.Context, c *command.Call) error {
		report, err := json.Marshal(c.Health.Report(ctx, traffic))
		if err == nil {
			c.W.Bulk(report)
		}
		return err
	}}
}
