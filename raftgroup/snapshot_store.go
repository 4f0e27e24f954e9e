package raftgroup

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/raft"

	"kahuna/internal/base/fs/fsync"
)

const (
	metaFileName = "marker"
	spoolName    = "install"
)

// snapshotStore implements raft.SnapshotStore. It holds one metadata file and, during an
// installation, a spool.
type snapshotStore struct {
	cfg         *GroupConfig
	admitSpool  func(group uint32, bytes int64) error // HostConfig.AdmitSpool; may be nil
	startIngest func(spool io.Writer) *ingestion
	current     atomic.Pointer[snapshotMeta]

	writing sync.Mutex     // held while the metadata is replaced
	streams sync.WaitGroup // goroutines that produce outgoing streams
}

// openSnapshots reads the snapshot metadata and removes incomplete files.
func openSnapshots(cfg *GroupConfig, ingest func(io.Writer) *ingestion) (*snapshotStore, error) {
	if err := os.MkdirAll(cfg.Dir, 0o750); err != nil {
		return nil, err
	}
	if err := fsync.Sync(filepath.Dir(cfg.Dir)); err != nil { // The metadata is durable only if its directory is.
		return nil, err
	}
	s := &snapshotStore{cfg: cfg, startIngest: ingest}
	for _, path := range []string{s.metaPath(), s.spoolPath()} {
		if err := remove(path + fsync.TempSuffix); err != nil {
			return nil, err
		}
	}
	m, err := readSnapshotMeta(s.metaPath())
	s.current.Store(m)
	return s, err
}

func (s *snapshotStore) metaPath() string  { return filepath.Join(s.cfg.Dir, metaFileName) }
func (s *snapshotStore) spoolPath() string { return filepath.Join(s.cfg.Dir, spoolName) }

// index returns the index of the snapshot, or 0 if there is none.
func (s *snapshotStore) index() uint64 {
	if m := s.current.Load(); m != nil {
		return m.index
	}
	return 0
}

// set replaces the metadata unless the current one is newer. That happens when a snapshot is
// installed during a compaction.
func (s *snapshotStore) set(m *snapshotMeta) error {
	s.writing.Lock()
	defer s.writing.Unlock()
	if old := s.current.Load(); old != nil && old.index > m.index {
		return fmt.Errorf("%w: the snapshot at index %d is newer than index %d", ErrNothingToCompact, old.index, m.index)
	}
	if err := fsync.WriteFile(s.metaPath(), m.encode()); err != nil {
		return err
	}
	s.current.Store(m)
	return nil
}

// Create returns a sink. It becomes a spool if Raft writes a stream to it, and plain metadata if
// machineSnapshot.Persist completes it.
func (s *snapshotStore) Create(
	_ raft.SnapshotVersion, index, term uint64, c raft.Configuration, configurationIndex uint64, _ raft.Transport,
) (raft.SnapshotSink, error) {
	m := &snapshotMeta{index: index, term: term, configuration: c, configurationIndex: configurationIndex}
	return &sink{snapshots: s, snapMeta: m}, nil
}

// List returns the current snapshot, if any.
func (s *snapshotStore) List() ([]*raft.SnapshotMeta, error) {
	m := s.current.Load()
	if m == nil {
		return nil, nil
	}
	return []*raft.SnapshotMeta{m.meta()}, nil
}

// Open returns the current metadata, which may be newer than the listed one, and a stream of the
// state that starts on the first Read. For a received snapshot it returns an empty stream, because
// Restore reads the spool directly.
func (s *snapshotStore) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	if strings.HasPrefix(id, installPrefix) {
		return &raft.SnapshotMeta{Version: raft.SnapshotVersionMax, ID: id}, io.NopCloser(strings.NewReader("")), nil
	}
	m := s.current.Load()
	if m == nil {
		return nil, nil, errors.New("no snapshot exists")
	}
	return m.meta(), &stream{snapshots: s}, nil
}

// installPrefix starts the id of a received snapshot.
const installPrefix = "install-"

// stream produces the state machine's snapshot while one goroutine reads it.
type stream struct {
	snapshots *snapshotStore
	pipe      *io.PipeReader
}

func (t *stream) Read(b []byte) (int, error) {
	if t.pipe == nil {
		r, w := io.Pipe()
		t.pipe = r
		t.snapshots.streams.Go(func() {
			_, err := t.snapshots.cfg.Machine.Snapshot(w)
			w.CloseWithError(err)
		})
	}
	return t.pipe.Read(b)
}

func (t *stream) Close() error {
	if t.pipe != nil {
		return t.pipe.Close()
	}
	return nil
}

// sink implements raft.SnapshotSink.
type sink struct {
	snapshots *snapshotStore
	snapMeta  *snapshotMeta
	spool     *spoolWriter
	ingestion *ingestion // nil if the stream goes straight to the spool
	done      bool
}

func (k *sink) ID() string {
	if k.spool != nil {
		return installPrefix + k.snapMeta.id()
	}
	return k.snapMeta.id()
}

// saveMeta completes the sink as a metadata-only snapshot.
func (k *sink) saveMeta(durable uint64) error {
	k.done = true
	k.snapMeta.durable = durable
	return k.snapshots.set(k.snapMeta)
}

func (k *sink) Write(b []byte) (int, error) {
	if err := k.open(); err != nil {
		return 0, err
	}
	if k.ingestion != nil {
		return k.ingestion.Write(b)
	}
	return k.spool.Write(b)
}

func (k *sink) open() (err error) {
	if k.done {
		return errors.New("snapshot is closed")
	}
	if k.spool != nil {
		return nil
	}
	k.spool, err = createSpool(k.snapshots, k.snapMeta)
	if err == nil {
		k.ingestion = k.snapshots.startIngest(k.spool)
	}
	return err
}

func (k *sink) Close() error {
	if k.done {
		return nil
	}
	if err := k.open(); err != nil {
		return err
	}
	k.done = true
	if err := k.ingestion.end(nil); err != nil {
		k.spool.cancel()
		return err
	}
	return k.spool.finish()
}

func (k *sink) Cancel() error {
	if k.spool != nil && !k.done {
		_ = k.ingestion.end(errStreamCut)
		k.spool.cancel()
	}
	k.done = true
	return nil
}

// ingestion is a snapshot stream that passes through GroupConfig.Ingest to the spool.
type ingestion struct {
	*io.PipeWriter
	ended chan error
}

// end closes the stream, as complete if cause is nil, and waits for Ingest. p may be nil.
func (p *ingestion) end(cause error) error {
	if p == nil {
		return nil
	}
	_ = p.CloseWithError(cause)
	return <-p.ended
}

// startIngest starts an ingestion if the replica is blank, and returns nil otherwise. Raft calls it
// on its main goroutine, which accepts no entries until the stream ends.
func (s *store) startIngest(spool io.Writer) *ingestion {
	if s.cfg.Ingest == nil || !s.blank() {
		return nil
	}
	if _, err := os.Stat(s.snapshots.spoolPath()); !errors.Is(err, fs.ErrNotExist) {
		return nil // A leftover spool may depend on data that was ingested for it.
	}
	r, w := io.Pipe()
	p := &ingestion{w, make(chan error, 1)}
	go func() {
		err := catchPanic(func() error { return s.cfg.Ingest(r, spool) })
		_ = r.CloseWithError(err)
		p.ended <- err
	}()
	return p
}
