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
	"kahuna/internal/base/fsync"
	"kahuna/internal/cluster/gc"
	cluster "kahuna/internal/cluster/node"
	"kahuna/internal/cluster/router"
	"kahuna/internal/op"
)

const (
	pageBytes  = 1 << 20          // of a page that is read at a time
	holdTTL    = 10 * time.Minute // of the hold on the history; it is renewed
	patience   = time.Minute      // for a page that no leader answers
	retryAfter = 100 * time.Millisecond
)

// spaces are the name spaces in the order in which a backup has them.
var spaces = []op.Space{op.SpaceKey, op.SpaceSeq, op.SpaceIdem, op.SpaceLock}

// Options are what backups stand on.
type Options struct {
	Node      *cluster.Node
	NodeName  string
	Documents []string // beginnings of the keys of those documents that belong into a backup
	Logger    zerolog.Logger
}

// Saver makes backups on this node, one at a time.
type Saver struct {
	o  Options
	mu sync.Mutex
	at *Info // under way; nil: none is
}

// NewSaver makes a Saver.
func NewSaver(o Options) *Saver { return &Saver{o: o} }

// Save writes what the cluster has to a new file of this node: everything, or what was written since an earlier backup, 0 for none. It is
// on disk when Save returns. After an error there is no file, save for router.ErrUncertain: then it is not in the list.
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
		if err := s.known(ctx, since); err != nil {
			return done, err
		}
	}
	history := s.o.Node.GC().History()
	hold, err := history.Hold(ctx, 0, holdTTL.Milliseconds())
	if err != nil {
		return done, err
	}
	defer func() {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), patience)
		defer cancel()
		_, _ = history.Release(ctx, hold.ID) // it ends by itself
	}()
	s.update(func(i *Info) { i.ID = hold.At })
	began := time.Now()
	if err := s.write(ctx, path, &hold, since); err != nil {
		return done, err
	}
	done = *s.running()
	done.Running = false
	s.o.Logger.Info().Str("path", path).Uint64("id", uint64(done.ID)).Int64("names", done.Names).Int64("bytes", done.Bytes).Dur("took-ms", time.Since(began)).Msg("backup")
	return done, s.note(ctx, &done)
}

func (s *Saver) begin(i *Info) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.at != nil {
		return fmt.Errorf("%w: this node is making another backup, to %s; BACKUP LIST tells how far it is", router.ErrTryAgain, s.at.Path)
	}
	s.at = i
	return nil
}

func (s *Saver) end() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.at = nil
}

func (s *Saver) update(fn func(*Info)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	fn(s.at)
}

// running is a copy of how far the backup is that is under way; nil: none is.
func (s *Saver) running() *Info {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.at == nil {
		return nil
	}
	i := *s.at
	return &i
}

// write makes the file. It has another name until it is complete, which is this node's own: others may be told the same path, on a disk
// that they share.
func (s *Saver) write(ctx context.Context, path string, hold *gc.Hold, since op.Timestamp) (err error) {
	if _, err := os.Lstat(path); !errors.Is(err, os.ErrNotExist) {
		return isThere(path)
	}
	part := path + "." + s.o.Node.Stats().NodeID + ".part"
	f, err := os.OpenFile(part, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return fmt.Errorf("%w: %w", ErrFile, err)
	}
	defer func() {
		if err != nil {
			f.Close()
			os.Remove(part)
		}
	}()
	p := pages{s: s, hold: hold, since: since, renewed: time.Now()}
	if err := p.to(ctx, f); err != nil {
		return err
	}
	if err = errors.Join(f.Sync(), f.Close()); err == nil {
		err = name(part, path)
	}
	if errors.Is(err, os.ErrExist) {
		return isThere(path)
	}
	if err == nil {
		if err = fsync.Sync(filepath.Dir(path)); err != nil {
			os.Remove(path)
		}
	}
	if err != nil {
		return fmt.Errorf("%w: %w", ErrFile, err)
	}
	return nil
}

func isThere(path string) error {
	return fmt.Errorf("%w: %s is there already, and is not replaced", ErrFile, path)
}

// name gives a complete file its name, if nobody has that: a link replaces nothing, as a rename does. Some file systems have no links.
func name(part, path string) error {
	err := os.Link(part, path)
	switch {
	case err == nil:
		os.Remove(part)
		return nil
	case errors.Is(err, os.ErrExist):
		return err
	}
	if _, err := os.Lstat(path); err == nil {
		return os.ErrExist
	}
	return os.Rename(part, path)
}

// pages reads everything at the timestamp of a hold.
type pages struct {
	s       *Saver
	hold    *gc.Hold
	since   op.Timestamp
	renewed time.Time
	w       *writer
}

func (p *pages) to(ctx context.Context, f *os.File) (err error) {
	n := p.s.o.Node
	head := Header{ID: p.hold.At, Since: p.since, Cluster: n.Stats().ClusterID, WallMilli: time.Now().UnixMilli()}
	if p.w, err = newWriter(f, &head); err != nil {
		return fmt.Errorf("%w: %w", ErrFile, err)
	}
	for _, prefix := range p.s.o.Documents {
		if err := p.documents(ctx, prefix); err != nil {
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

func (p *pages) documents(ctx context.Context, prefix string) error {
	all, err := p.s.o.Node.Meta().List(ctx, prefix)
	if err != nil {
		return err
	}
	for _, d := range all {
		if err := p.w.json(frameDocument, document{d.Key, d.Value}); err != nil {
			return fmt.Errorf("%w: %w", ErrFile, err)
		}
	}
	return nil
}

func (p *pages) space(ctx context.Context, sp op.Space) error {
	o := &op.Export{Space: sp, Since: p.since, MaxBytes: pageBytes}
	for {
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

// page reads a page, again while there is no leader for it.
func (p *pages) page(ctx context.Context, o *op.Export) (op.Result, error) {
	if err := p.renew(ctx); err != nil {
		return op.Result{}, err
	}
	for until := time.Now().Add(patience); ; {
		out := p.s.o.Node.Router().ReadAt(ctx, p.hold.At, []op.Op{o}, true)[0]
		switch {
		case out.Err == nil && out.Status == op.OK:
			return out.Result, nil
		case out.Status == op.Collected:
			return op.Result{}, fmt.Errorf("%w: it does not reach back to the earlier backup; make one of everything", gc.ErrCollected)
		case out.Err == nil:
			return op.Result{}, fmt.Errorf("%w: status %d", router.ErrFault, out.Status)
		case time.Now().After(until) || !clock.Pause(ctx, retryAfter):
			return op.Result{}, out.Err
		}
	}
}

// renew keeps the hold.
func (p *pages) renew(ctx context.Context) error {
	if time.Since(p.renewed) < holdTTL/4 {
		return nil
	}
	held, err := p.s.o.Node.GC().History().Renew(ctx, p.hold.ID, holdTTL.Milliseconds())
	switch {
	case err != nil && time.Since(p.renewed) < holdTTL/2:
		return nil // there is time for more attempts
	case err != nil:
		return err
	case !held:
		return fmt.Errorf("%w: somebody has released the hold of the backup", gc.ErrCollected)
	}
	p.renewed = time.Now()
	return nil
}
