package daemon

import (
	"context"
	"fmt"
	"path/filepath"

	"kahuna/internal/app/exit"
	"kahuna/internal/base/clock"
	"kahuna/internal/base/text"
)

// watchForeign runs membership.Manager.WatchForeign, and stops the node if that fails. The only member of a cluster
// first catches up. Without a secret, two clusters share only the password, which a member proves from then on.
func (k *kahunaNode) watchForeign(ctx context.Context) {
	m := k.node.Membership()
	for k.node.Router().Routes().Version == 0 || m.AwaitsJoinCheck() && !k.catchUp.isDone() {
		if !clock.Pause(ctx, catchUpPause) {
			return
		}
	}
	if err := m.WatchForeign(ctx); err != nil {
		dir, _ := filepath.Abs(k.cfg.DataDir) // The node has opened the directory.
		k.fail(exit.With(exit.Config, fmt.Errorf("%w. To join that cluster and lose this node's data, remove the contents of the data directory %s, "+
			"and start the node again. To keep this node's data, empty the data directories of the other cluster instead, or correct join",
			err, text.ShellWord(dir))))
	}
}
