package recovery

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/rs/zerolog"

	"kahuna/internal/cluster/logdir"
	"kahuna/internal/cluster/membership"
	"kahuna/internal/cluster/meta"
	"kahuna/internal/cluster/placement"
	"kahuna/internal/cluster/upgrade"
	"kahuna/internal/op"
	"kahuna/internal/state/fsm"
	"kahuna/internal/storage"
	"kahuna/mvcc"
	"kahuna/raftgroup"
	"kahuna/raftgroup/wal"
)

// survivor is the copy of one data directory.
type survivor struct {
	dir           string // The original.
	copy          string
	node, cluster string
	store         *storage.Store
	log           *wal.Log
	replicas      []*replica
	// bound is the TSO's bound as this node last knew it. Every node has a replica of the meta group,
	// and the bound is raised every few seconds, so it tells when the node stopped.
	bound    op.Timestamp
	warnings []string
}

// replica is a replica that has applied its whole log.
type replica struct {
	survivor *survivor
	id       uint32
	log      *raftgroup.StoredLog
	end      raftgroup.LogEnd
	state    fsm.State
	damaged  bool // It could not apply the end of its log.
	complete bool // The survivors have every committed entry of its partition.
}

func (s *survivor) open(ctx context.Context, copy string, allowMissing bool) (err error) {
	if _, err := os.Stat(filepath.Join(s.dir, membership.IdentityFile)); err != nil {
		return fmt.Errorf("not a data directory of Kahuna: %w", err)
	}
	if err := logdir.Check(s.dir); errors.Is(err, logdir.ErrMissing) {
		if _, statErr := os.Stat(logdir.Path(s.dir)); statErr != nil || !allowMissing { // A mount point without its volume is empty too.
			return fmt.Errorf("%s has no log; mount the log volume. If it is lost, provide an empty directory there and pass "+
				"--allow-missing-ranges, which recovers the store alone and loses the latest writes", logdir.Path(s.dir))
		}
		s.warnings = append(s.warnings, fmt.Sprintf("%s has no log, so only its store was read. If its log volume survives, mount it at %s and recover again.",
			s.dir, logdir.Path(s.dir)))
	} else if err != nil {
		return fmt.Errorf("%w; to recover from the store alone, make the log's directory an empty one and pass --allow-missing-ranges", err)
	}
	s.copy = copy
	if err := copyDataDir(ctx, s.dir, copy); err != nil {
		return fmt.Errorf("cannot copy the directory: %w", err)
	}
	identity, err := membership.OpenIdentity(copy, nil)
	if err != nil {
		return err
	}
	if s.node, s.cluster = identity.Node(), identity.Cluster(); s.cluster == "" {
		return errors.New("the node never joined a cluster and has no data; leave this directory out")
	}
	if s.store, err = storage.Open(storage.Options{Dir: filepath.Join(copy, "store"), Logger: zerolog.Nop()}); err != nil {
		return fmt.Errorf("cannot open the store: %w; leave this directory out", err)
	}
	if s.log, err = wal.Open(wal.Options{Dir: logdir.Path(copy), SegmentBytes: 1 << 20, Logger: zerolog.Nop()}); err != nil {
		return fmt.Errorf("cannot open the log: %w; leave this directory out", err)
	}
	legacy, err := upgrade.LegacyNames(s.store, s.log, identity.Pinned())
	if err != nil {
		return err
	}
	for _, name := range legacy {
		s.warnings = append(s.warnings, fmt.Sprintf("LOST: %s in %s, whose name from release 1.0.0 begins with the database tag.", name, s.dir))
	}
	if err := s.replayAll(ctx); err != nil {
		return err
	}
	snap := s.store.Snapshot()
	defer snap.Close()
	s.bound, err = fsm.TimestampBound(snap)
	return err
}

func (s *survivor) close() (err error) {
	if s.log != nil {
		err = s.log.Close()
	}
	if s.store != nil {
		err = errors.Join(err, s.store.Close())
	}
	return err
}

// read runs an operation on a partition that has these pending flushes.
func (s *survivor) read(at op.Timestamp, flushes mvcc.Flushes, o op.Op) (op.Result, error) {
	snap := s.store.Snapshot()
	defer snap.Close()
	return fsm.Read(flushes.Reader(snap), at, o)
}

// replayAll brings all replicas to the end of their logs. Splits add replicas and merges remove
// them meanwhile.
//
// Creating a replica does not go through a log, so a crash before the next checkpoint leaves a log
// without a record in the store. Like a restart, replayAll creates such replicas again.
func (s *survivor) replayAll(ctx context.Context) error {
	if err := fsm.Create(s.store, fsm.Meta, op.Position{}, op.Position{}); err != nil && !errors.Is(err, fsm.ErrExists) {
		return err
	}
	seen := map[uint32]bool{}
	for {
		added, err := s.openNewReplicas(seen)
		if err == nil && len(added) == 0 {
			s.createUnstored(seen)
			added, err = s.openNewReplicas(seen)
		}
		if err != nil {
			return err
		}
		if len(added) == 0 {
			return s.loadStates()
		}
		// From right to left, so that a partition has applied its freeze, or the end of it, before
		// its neighbour applies the merge.
		slices.SortFunc(added, func(a, b *replica) int { return fsm.Compare(b.state.From, a.state.From) })
		for _, r := range added {
			if err := r.replay(ctx); err != nil {
				return fmt.Errorf("partition %d: %w", r.id, err)
			}
		}
		s.replicas = append(s.replicas, added...)
	}
}

// clusterState returns the cluster state in the replica of the meta group, or nil.
func (s *survivor) clusterState() *placement.State {
	res, _ := s.read(mvcc.Latest, nil, &op.MetaGet{Key: []byte(meta.StateKey)})
	state, err := placement.Decode(res.Value)
	if err != nil {
		return nil
	}
	return state
}

// createUnstored creates the replicas that have a log but are not in seen. Only a log whose
// partition still has its first range can be applied from the start.
func (s *survivor) createUnstored(seen map[uint32]bool) {
	state := s.clusterState()
	if state == nil {
		return
	}
	for _, r := range state.Ranges {
		if first, _ := s.log.Group(r.ID).FirstIndex(); !seen[r.ID] && r.Epoch == 1 && first == 1 {
			_ = fsm.Create(s.store, r.ID, r.From, r.To) // It fails if the replica was being destroyed.
		}
	}
}

// openNewReplicas opens the replicas that are not in seen, and installs their pending snapshots.
func (s *survivor) openNewReplicas(seen map[uint32]bool) (added []*replica, err error) {
	ids, err := fsm.List(s.store)
	if err != nil {
		return nil, err
	}
	for _, id := range slices.DeleteFunc(ids, func(id uint32) bool { return seen[id] }) {
		seen[id] = true
		r := &replica{survivor: s, id: id}
		m, err := fsm.Open(s.store, id)
		if err == nil {
			r.log, err = raftgroup.OpenStoredLog(filepath.Join(s.copy, "groups", fmt.Sprint(id)), s.log.Group(id))
		}
		if err == nil {
			err = r.log.FinishInstall(m.Restore)
		}
		if err != nil {
			return nil, fmt.Errorf("partition %d: %w", id, err)
		}
		r.state, added = m.State(), append(added, r)
	}
	return added, nil
}

// loadStates reads the final state of each replica, and drops those that own nothing.
func (s *survivor) loadStates() (err error) {
	snap := s.store.Snapshot()
	defer snap.Close()
	s.replicas = slices.DeleteFunc(s.replicas, func(r *replica) bool {
		state, found, failed := fsm.LoadState(snap, r.id)
		r.state, err = state, errors.Join(err, failed)
		return !found || state.Empty || r.end.Index == 0
	})
	return err
}

// replay applies the log. If an entry cannot be applied, the replica keeps the state before it.
func (r *replica) replay(ctx context.Context) error {
	s := r.survivor
	m, err := fsm.Open(s.store, r.id)
	if err != nil || !m.Initialized() {
		return err
	}
	if m.Applied() < r.log.Durable() {
		return fmt.Errorf("the store ends at entry %d, but the log was truncated at entry %d; leave this directory out", m.Applied(), r.log.Durable())
	}
	r.end, err = r.log.Scan(func(e raftgroup.Entry) error {
		if r.damaged || e.Index <= m.Applied() || !m.Initialized() {
			return ctx.Err()
		}
		entry := fsm.LogEntry{Index: e.Index, Term: e.Term, Data: e.Data}
		for _, p := range e.Members {
			entry.Members, entry.Member = append(entry.Members, fsm.Member{ID: p.ID, Voter: p.Voter}), entry.Member || p.ID == s.node
		}
		if _, err := m.Apply([]fsm.LogEntry{entry}); err != nil {
			r.damaged, s.warnings = true, append(s.warnings, fmt.Sprintf("The end of a log in %s cannot be applied and may be lost: %v.", s.dir, err))
		}
		return cmp.Or(ctx.Err(), s.store.FatalError())
	})
	// A snapshot can carry a state that is ahead of the log.
	if state := m.State(); r.damaged || state.Index > r.end.Index {
		r.end.Term, r.end.Index = state.Term, state.Index
	}
	return err
}

// copyDataDir copies the parts of a data directory that belong to Kahuna. It cannot link the files,
// because Badger truncates a table before it deletes it.
func copyDataDir(ctx context.Context, from, to string) error {
	source := os.DirFS(from) // Unlike filepath.WalkDir, this follows a symbolic link at the root.
	if err := os.MkdirAll(to, 0o700); err != nil {
		return err
	}
	for _, root := range []string{membership.IdentityFile, "store", logdir.Name, "groups"} {
		err := fs.WalkDir(source, root, func(name string, d fs.DirEntry, err error) error {
			switch {
			case err != nil || ctx.Err() != nil:
				return cmp.Or(err, ctx.Err())
			case d.IsDir() && d.Name() == "lost+found": // Only root can read it.
				return fs.SkipDir
			case d.IsDir():
				return os.Mkdir(filepath.Join(to, name), 0o700)
			case filepath.Ext(name) == ".tmp": // Opening would delete it.
				return nil
			}
			return copyFile(filepath.Join(from, name), filepath.Join(to, name))
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// copyFile copies a file and leaves holes for its zeros, which fill most of a log segment.
func copyFile(from, to string) (err error) {
	in, err := os.Open(from)
	if err != nil {
		return err
	}
	defer in.Close()
	out, err := os.OpenFile(to, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, out.Close()) }()
	block, zeros := make([]byte, 256<<10), make([]byte, 256<<10)
	for size := int64(0); ; {
		n, err := in.Read(block)
		if err == nil && !bytes.Equal(block[:n], zeros[:n]) {
			_, err = out.WriteAt(block[:n], size)
		}
		if size += int64(n); errors.Is(err, io.EOF) {
			return out.Truncate(size)
		} else if err != nil {
			return err
		}
	}
}
