package daemon

import (
	"time"

	"kahuna/commands"
	"kahuna/internal/app/config"
	"kahuna/internal/cluster/pace"
)

// replySlack is the least time between the end of a command's timeout and the arrival of its error.
const replySlack = time.Second

// replyTimes derives the times for a reply from the settings and the pace of the cluster. A usual command waits for one
// commit before its own. The longest one also waits for a leader, or for a lock until its transaction times out.
func replyTimes(cfg *config.Config, m *pace.Meter) commands.ReplyTimes {
	timeout := max(cfg.Router.Timeout, cfg.Transactions.Timeout)
	return commands.ReplyTimes{
		Usual:   2 * m.Commit(),
		Longest: timeout + max(cfg.Router.WriterWait, m.Contention(), replySlack),
	}
}
