package release

import (
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"kahuna/internal/op"
	"kahuna/internal/state/fsm"
	"kahuna/raftgroup"
	"kahuna/raftgroup/wal"
	"kahuna/tests/framework/wire"
)

// The release is killed while clients commit transactions across partitions in commitDatabase.
// Each transaction sets one key for each of commitTags to the transaction's name.
const (
	commitDatabase = "5"
	commitClients  = 8
)

var commitTags = []string{"{a}", "{b}", "{c}"}

// killDuringCommits kills the server once each client has committed a few transactions.
func killDuringCommits(s *server) {
	var started, clients sync.WaitGroup
	for client := range commitClients {
		conn, err := wire.Dial(s.Listen, time.Minute)
		if err != nil {
			s.t.Fatal(err)
		}
		started.Add(1)
		clients.Go(func() {
			defer conn.Close()
			underWay := sync.OnceFunc(started.Done)
			defer underWay()
			_, err := conn.Do("SELECT", commitDatabase)
			for n := 0; err == nil; n++ {
				if n == 3 {
					underWay()
				}
				name, mset := fmt.Sprint(client, "-", n), []string{"MSET"}
				for _, tag := range commitTags {
					mset = append(mset, tag+name, name)
				}
				_, err = conn.Do(mset...)
			}
		})
	}
	started.Wait()
	s.Kill()
	clients.Wait()
}

// loggedCommit is what the log of a node has of a parallel commit.
type loggedCommit struct {
	name     string          // the value that it writes
	parts    int             // the number of its parts, or 0 if the primary's part is missing
	prepared map[uint32]bool // the partitions that have their part
	resolved bool            // whether any of its intents was resolved
}

// unresolvedCommits returns the names of the parallel commits in an archived data directory of which
// no intent was resolved. A complete one has all its parts in the log, and so is committed.
func unresolvedCommits(t *testing.T, archive string) (complete, incomplete []string) {
	log, err := wal.Open(wal.Options{Dir: filepath.Join(unpack(t, archive), "log"), SegmentBytes: 8 << 20})
	if err != nil {
		t.Fatal(err)
	}
	commits := commitLog{}
	for _, id := range log.Groups() {
		if id != fsm.Meta {
			err = errors.Join(err, raftgroup.ScanCommands(log.Group(id), 0, func(data []byte) error { return commits.add(id, data) }))
		}
	}
	if err := errors.Join(err, log.Close()); err != nil {
		t.Fatal(err)
	}
	for _, c := range commits {
		switch {
		case c.resolved || c.name == "":
		case len(c.prepared) == c.parts:
			complete = append(complete, c.name)
		default:
			incomplete = append(incomplete, c.name)
		}
	}
	return complete, incomplete
}

type commitLog map[op.TxnID]*loggedCommit

func (l commitLog) get(id op.TxnID) *loggedCommit {
	if l[id] == nil {
		l[id] = &loggedCommit{prepared: map[uint32]bool{}}
	}
	return l[id]
}

// add records the operations of a log entry.
func (l commitLog) add(partition uint32, data []byte) error {
	entry, err := fsm.DecodeEntry(data)
	for _, batch := range entry.Batches {
		for _, o := range batch {
			switch o := o.(type) {
			case *op.Resolve:
				l.get(o.Txn).resolved = true
			case *op.Prepare:
				set, isSet := o.Ops[0].(*op.Set)
				if o.Part != nil && isSet && fmt.Sprint(int(op.DatabaseOf(set.Key))) == commitDatabase {
					c := l.get(o.Txn)
					c.name, c.parts = string(set.Value), max(c.parts, len(o.Part.Anchors))
					c.prepared[partition] = true
				}
			}
		}
	}
	return err
}

// TestUnresolvedParallelCommits checks that the build decides the parallel commits that were in
// flight when the release was killed: a complete one takes effect, and an incomplete one does not.
func TestUnresolvedParallelCommits(t *testing.T) {
	for _, release := range releases[slices.Index(releases, "1.2.0"):] {
		t.Run(release, func(t *testing.T) { testUnresolvedParallelCommits(t, "testdata/"+release+"/killed.tgz") })
	}
}

func testUnresolvedParallelCommits(t *testing.T, archive string) {
	complete, incomplete := unresolvedCommits(t, archive)
	if len(complete) == 0 || len(incomplete) == 0 {
		t.Fatalf("%s has %d complete and %d incomplete parallel commits, want both kinds", archive, len(complete), len(incomplete))
	}
	s := start(t, unpack(t, archive))
	s.must("SELECT " + commitDatabase)
	for _, tag := range commitTags {
		for _, name := range complete {
			if got := s.must("GET " + tag + name); got.Text != name {
				t.Errorf("key %s%s of a committed transaction is %s", tag, name, got)
			}
		}
		for _, name := range incomplete {
			if got := s.must("GET " + tag + name); !got.Nil() {
				t.Errorf("key %s%s of an incomplete transaction is %s", tag, name, got)
			}
		}
	}
}
