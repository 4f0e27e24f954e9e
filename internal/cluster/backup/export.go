package backup

import (
	"context"
	"fmt"
	"time"

	"kahuna/internal/base/clock"
	"kahuna/internal/cluster/backup/archive"
	"kahuna/internal/cluster/gc"
	"kahuna/internal/cluster/router"
	"kahuna/internal/op"
)

const (
	pageBytes  = 1 << 20          // The size of one read.
	holdTTL    = 10 * time.Minute // The TTL of the history hold, which is renewed.
	retryFor   = time.Minute      // How long a failing read is retried.
	retryAfter = 100 * time.Millisecond
)

// snapshot is the state of the cluster at one timestamp, which a history hold protects.
type snapshot struct {
	n       Node
	hold    gc.Hold
	renewed time.Time
}

func takeSnapshot(ctx context.Context, n Node) (*snapshot, error) {
	hold, err := n.GC().History().Hold(ctx, gc.BackupHolder, 0, holdTTL.Milliseconds())
	return &snapshot{n, hold, time.Now()}, err
}

// release ends the hold. If that fails, the hold expires.
func (s *snapshot) release() {
	ctx, cancel := context.WithTimeout(context.Background(), cleanupTimeout)
	defer cancel()
	_, _ = s.n.GC().History().Release(ctx, gc.BackupHolder, s.hold.ID)
}

// read runs one export operation, retrying for up to retryFor.
func (s *snapshot) read(ctx context.Context, o op.Op) (op.Result, error) {
	if err := s.renew(ctx); err != nil {
		return op.Result{}, err
	}
	for until := time.Now().Add(retryFor); ; {
		out := s.n.Router().ReadAt(ctx, s.hold.At, []op.Op{o}, true)[0]
		switch {
		case out.Err == nil && out.Status == op.OK:
			return out.Result, nil
		case out.Status == op.Collected:
			return op.Result{}, fmt.Errorf("%w: the history no longer reaches the base backup; take a full backup", gc.ErrCollected)
		case out.Err == nil:
			return op.Result{}, fmt.Errorf("%w: export failed with status %d", router.ErrFault, out.Status)
		case time.Now().After(until) || !clock.Pause(ctx, retryAfter):
			return op.Result{}, out.Err
		}
	}
}

// renew renews the hold when a quarter of its TTL has passed.
func (s *snapshot) renew(ctx context.Context) error {
	if time.Since(s.renewed) < holdTTL/4 {
		return nil
	}
	held, err := s.n.GC().History().Renew(ctx, gc.BackupHolder, s.hold.ID, holdTTL.Milliseconds())
	switch {
	case err != nil && time.Since(s.renewed) < holdTTL/2:
		return nil // There is time to retry.
	case err != nil:
		return err
	case !held:
		return fmt.Errorf("%w: the backup's history hold was released or has expired", gc.ErrCollected)
	}
	s.renewed = time.Now()
	return nil
}

// Pager reads all name spaces of a range page by page and adds them to a backup file.
type Pager struct {
	// Read runs an export operation at the backup's timestamp.
	Read     func(context.Context, op.Op) (op.Result, error)
	From, To op.Position
	Since    op.Timestamp // If it is set, the file gets every later version; see archive.Header.Versions.

	space int                // The index of the current space in op.DataSpaces.
	next  *op.ExportVersions // The next read, or nil at the start of a space.
	names int64              // The rows added so far, without the pages of collections.
}

// Done reports whether all pages have been added.
func (p *Pager) Done() bool { return p.space == len(op.DataSpaces) }

// AddPage adds the next page, which may be empty. It must not be called once Done is true.
func (p *Pager) AddPage(ctx context.Context, to *archive.Encoder) error {
	if p.next == nil {
		p.next = &op.ExportVersions{Space: op.DataSpaces[p.space], From: p.From, To: p.To, Since: p.Since, MaxBytes: pageBytes}
	}
	request := *p.next
	o := op.Op(&request.Export)
	if p.Since > 0 {
		o = &request
	}
	page, err := p.Read(ctx, o)
	if err != nil {
		return err
	}
	rows, err := archive.DecodeRows(page.Value, p.Since > 0)
	if err != nil {
		return fmt.Errorf("%w: %w", router.ErrFault, err)
	}
	if request.Space != op.SpacePage {
		p.names += int64(len(rows))
	}
	to.Rows(page.Value, len(rows))
	if len(rows) > 0 {
		p.next.After, p.next.Below = rows[len(rows)-1].Name, rows[len(rows)-1].TS
	}
	if page.Next == nil {
		p.space, p.next = p.space+1, nil
	} else {
		p.next.From = *page.Next
	}
	return nil
}
