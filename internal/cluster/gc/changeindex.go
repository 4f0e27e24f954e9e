package gc

import (
	"context"
	"time"

	"kahuna/internal/base/clock"
	"kahuna/internal/op"
	"kahuna/mvcc"
)

const (
	// indexPageRows is the number of rows that the change index gains in one pass of its build.
	indexPageRows = 4096
	// indexPause separates the passes of building or trimming the change index.
	indexPause = 5 * time.Millisecond
	// indexRetry is how long the build waits for disk space or for a snapshot that is being applied.
	indexRetry = 100 * time.Millisecond
)

// maintainChangeIndex builds the node's change index once the cluster is at version 2. It then
// deletes the rows that fall below the safe point.
func (c *Collector) maintainChangeIndex(ctx context.Context) {
	select {
	case <-ctx.Done():
		return
	case <-c.deps.Router.Version().Reached(op.V2):
	}
	err := c.buildChangeIndex(ctx)
	for err == nil && clock.Pause(ctx, min(roundInterval(c.history.Retention()), time.Minute)) {
		err = c.trimChangeIndex(ctx)
	}
	if ctx.Err() == nil {
		c.deps.OnFatal(err)
	}
}

// buildChangeIndex adds the versions that were written before the index existed. A restart begins
// the build again.
func (c *Collector) buildChangeIndex(ctx context.Context) error {
	index := c.deps.Store.ChangeIndex()
	if safe, _ := c.history.Local(); !index.Start(safe) {
		return nil
	}
	var builder mvcc.IndexBuilder
	for pause := time.Duration(0); pause == 0 || clock.Pause(ctx, pause); {
		pause = indexRetry
		if !index.Drained() || c.deps.Disk.Low() {
			continue
		}
		more, err := builder.Next(c.deps.Store, indexPageRows)
		if err != nil {
			return err
		}
		pause = indexPause
		if !more {
			return index.Complete()
		}
	}
	return ctx.Err()
}

func (c *Collector) trimChangeIndex(ctx context.Context) error {
	safe, _ := c.history.Local()
	for !c.deps.Disk.reached(diskFull) {
		freed, err := c.deps.Store.ChangeIndex().Trim(safe)
		c.cleared.Add(freed)
		if err != nil || freed == 0 || !clock.Pause(ctx, indexPause) {
			return err
		}
	}
	return nil
}
