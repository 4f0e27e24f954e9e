package backup

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/rs/zerolog"

	"kahuna/internal/base/clock"
	"kahuna/internal/cluster/gc"
	"kahuna/internal/cluster/membership"
	"kahuna/internal/cluster/meta"
	"kahuna/internal/cluster/router"
	"kahuna/internal/cluster/tso"
	"kahuna/internal/op"
)

const (
	pageBytes  = 1 << 20          // The size of one read.
	holdTTL    = 10 * time.Minute // The TTL of the history hold, which is renewed.
	retryFor   = time.Minute      // How long a failing read is retried.
	retryAfter = 100 * time.Millisecond
)

// spaces lists the key spaces in file order.
var spaces = []op.Space{op.SpaceKey, op.SpaceSeq, op.SpaceIdem, op.SpaceLock, op.SpaceHold, op.SpacePage, op.SpaceAttach, op.SpaceLease}

// Node provides the services that backups and restores use. *node.Node implements it.
type Node interface {
	Identity() *membership.Identity
	Router() *router.Router
	Meta() *meta.Store
	GC() *gc.Collector
	TSO() *tso.Service
}

// Options configure a Saver.
type Options struct {
	Node         Node
	NodeName     string
	DataDir      string   // A backup on the same disk stops at the disk's reserve.
	MetaPrefixes []string // The key prefixes of the meta store entries to back up.
	Logger       zerolog.Logger
}

// Saver creates backups on this node, one at a time.
type Saver struct {
	o       Options
	mu      sync.Mutex
	current *Info // The backup in progress, or nil.
}

// NewSaver returns a Saver.
func NewSaver(o Options) *Saver { return &Saver{o: o} }

// Save writes a backup to a new file on this node: a full one if since is 0, and otherwise an
// incremental one based on the backup with that ID. The file is durable when Save returns. After an
// error there is no file, except after router.ErrUncertain, when the file is complete but may be
// missing from the catalog.
func (s *Saver) Save(ctx context.Context, path string, since op.Timestamp) (done Info, err error) {
	path, err = filepath.Abs(path)
	if err != nil {
		return done, fmt.Errorf("%w: %w", ErrFile, err)
	}
	if err := s.begin(&Info{Since: since, Path: path, Node: s.o.NodeName, Running: true}); err != nil {
		return done, err
	}
	defer s.end()
	if since > 0 {
		if err := s.checkBase(ctx, since); err != nil {
			return done, err
		}
	}
	history := s.o.Node.GC().History()
	hold, err := history.Hold(ctx, gc.BackupHolder, 0, holdTTL.Milliseconds())
	if err != nil {
		return done, err
	}
	defer func() {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), retryFor)
		defer cancel()
		_, _ = history.Release(ctx, gc.BackupHolder, hold.ID) // Otherwise the hold expires.
	}()
	s.update(func(i *Info) { i.ID = hold.At })
	began := time.Now()
	if err := s.write(ctx, path, &hold, since); err != nil {
		return done, err
	}
	done = *s.running()
	done.Running = false
	s.o.Logger.Info().Str("path", path).Uint64("id", uint64(done.ID)).Int64("names", done.Names).Int64("bytes", done.Bytes).
		Dur("took-ms", time.Since(began)).Msg("backup completed")
	return done, s.addToCatalog(ctx, &done)
}

func (s *Saver) begin(i *Info) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.current != nil {
		return fmt.Errorf("%w: this node is already writing a backup to %s; BACKUP LIST shows its progress", router.ErrTryAgain, s.current.Path)
	}
	s.current = i
	return nil
}

func (s *Saver) end() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.current = nil
}

func (s *Saver) update(fn func(*Info)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	fn(s.current)
}

// running returns a copy of the progress of the current backup, or nil.
func (s *Saver) running() *Info {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.current == nil {
		return nil
	}
	i := *s.current
	return &i
}

// write creates the file, which gets its name only when it is complete.
func (s *Saver) write(ctx context.Context, path string, hold *gc.Hold, since op.Timestamp) error {
	if _, err := os.Lstat(path); !errors.Is(err, os.ErrNotExist) {
		return existsError(path)
	}
	f, err := createPending(path, s.o.Node.Identity().Node())
	if err != nil {
		return fmt.Errorf("%w: %w", ErrFile, err)
	}
	defer f.discard()
	p := exporter{s: s, hold: hold, since: since, renewed: time.Now(), onDataDisk: sameDisk(filepath.Dir(path), s.o.DataDir)}
	if err := p.writeTo(ctx, f.File); err != nil {
		return err
	}
	switch err := f.publish(); {
	case errors.Is(err, os.ErrExist):
		return existsError(path)
	case err != nil:
		return fmt.Errorf("%w: %w", ErrFile, err)
	}
	return nil
}

func existsError(path string) error {
	return fmt.Errorf("%w: %s already exists; choose another path", ErrFile, path)
}

// exporter reads the whole cluster at the timestamp of a hold.
type exporter struct {
	s       *Saver
	hold    *gc.Hold
	since   op.Timestamp
	renewed time.Time
	w       *writer
	// onDataDisk is set if the file is on the disk of the data directory.
	onDataDisk bool
}

func (p *exporter) writeTo(ctx context.Context, f *os.File) (err error) {
	n := p.s.o.Node
	head := Header{ID: p.hold.At, Since: p.since, Cluster: n.Identity().Cluster(), WallMilli: time.Now().UnixMilli()}
	if p.w, err = newWriter(f, &head, n.Router().Version().Get()); err != nil {
		return fmt.Errorf("%w: %w", ErrFile, err)
	}
	for _, prefix := range p.s.o.MetaPrefixes {
		if err := p.metaEntries(ctx, prefix); err != nil {
			return err
		}
	}
	for _, sp := range spaces {
		if err := p.space(ctx, sp); err != nil {
			return err
		}
	}
	if err := p.w.end(p.s.running().Names); err != nil {
		return fmt.Errorf("%w: %w", ErrFile, err)
	}
	return nil
}

func (p *exporter) metaEntries(ctx context.Context, prefix string) error {
	all, err := p.s.o.Node.Meta().List(ctx, prefix)
	if err != nil {
		return err
	}
	for _, d := range all {
		if err := p.w.json(frameMeta, metaEntry{d.Key, d.Value}); err != nil {
			return fmt.Errorf("%w: %w", ErrFile, err)
		}
	}
	return nil
}

func (p *exporter) space(ctx context.Context, sp op.Space) error {
	o := &op.Export{Space: sp, Since: p.since, MaxBytes: pageBytes}
	for {
		if p.onDataDisk && p.s.o.Node.GC().Disk().Low() {
			return fmt.Errorf("%w: the disk of the data directory is nearly full; write the backup to another disk", ErrFile)
		}
		page, err := p.page(ctx, o)
		if err != nil {
			return err
		}
		rows, err := op.DecodeRows(page.Value)
		if err != nil {
			return fmt.Errorf("%w: %w", router.ErrFault, err)
		}
		if len(rows) > 0 {
			if err := p.w.frame(frameRows, page.Value); err != nil {
				return fmt.Errorf("%w: %w", ErrFile, err)
			}
			o.After = rows[len(rows)-1].Name
		}
		p.s.update(func(i *Info) { i.Names, i.Bytes = i.Names+int64(len(rows)), p.w.bytes })
		if page.Next == nil {
			return nil
		}
		o.From = *page.Next
	}
}

// page reads one page, retrying for up to retryFor.
func (p *exporter) page(ctx context.Context, o *op.Export) (op.Result, error) {
	if err := p.renew(ctx); err != nil {
		return op.Result{}, err
	}
	for until := time.Now().Add(retryFor); ; {
		out := p.s.o.Node.Router().ReadAt(ctx, p.hold.At, []op.Op{o}, true)[0]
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
func (p *exporter) renew(ctx context.Context) error {
	if time.Since(p.renewed) < holdTTL/4 {
		return nil
	}
	held, err := p.s.o.Node.GC().History().Renew(ctx, gc.BackupHolder, p.hold.ID, holdTTL.Milliseconds())
	switch {
	case err != nil && time.Since(p.renewed) < holdTTL/2:
		return nil // There is time to retry.
	case err != nil:
		return err
	case !held:
		return fmt.Errorf("%w: the backup's history hold was released or has expired", gc.ErrCollected)
	}
	p.renewed = time.Now()
	return nil
}
