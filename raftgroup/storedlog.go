package raftgroup

import (
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"time"

	"github.com/hashicorp/raft"
)

// StoredLog reads what a replica that is not running has on disk. It is for recovery after the loss
// of a quorum, where nothing can tell which entries were committed.
type StoredLog struct {
	log  LogStore
	dir  string
	base snapshotMeta // It is zero if there is no snapshot.
	// obsolete is set if a snapshot has replaced the log.
	obsolete bool
}

// LogEnd describes the end of a StoredLog.
type LogEnd struct {
	Term, Index uint64
	Members     []Peer
	AppendedAt  time.Time // The leader's wall clock at the last entry, or zero.
	// Truncated is set if commands before the first stored entry may have been dropped.
	Truncated bool
}

// OpenStoredLog opens the log of the replica whose GroupConfig.Dir is dir.
func OpenStoredLog(dir string, log LogStore) (*StoredLog, error) {
	s := &StoredLog{log: log, dir: dir}
	m, err := readSnapshotMeta(filepath.Join(dir, metaFileName))
	if m != nil {
		s.base = *m
	}
	return s, err
}

// FinishInstall calls restore with the snapshot that the replica was installing when it stopped, if
// any. Until then the state machine may hold a mix of two states.
func (s *StoredLog) FinishInstall(restore func(io.Reader) error) error {
	sp, err := openSpool(filepath.Join(s.dir, spoolName))
	if err != nil || sp == nil {
		return err
	}
	s.base, s.obsolete = *sp.snapMeta, true
	return errors.Join(restore(sp.stream()), sp.close())
}

// Durable returns the index up to which the state machine must have applied the log.
func (s *StoredLog) Durable() uint64 { return s.base.durable }

// Scan calls fn for every stored command, whether or not it was committed or applied. Entry.Members
// is valid only for the commands after the snapshot.
func (s *StoredLog) Scan(fn func(Entry) error) (LogEnd, error) {
	// The synthetic snapshot of a split child has index 1 and covers no commands.
	end := LogEnd{Term: s.base.term, Index: s.base.index, Members: peersOf(s.base.configuration), Truncated: s.base.index > 1}
	first, errFirst := s.log.FirstIndex()
	last, errLast := s.log.LastIndex()
	if err := errors.Join(errFirst, errLast); err != nil || last == 0 || s.obsolete {
		return end, err
	}
	if first > s.base.index+1 {
		return end, fmt.Errorf("%w: the log starts at entry %d, but the last snapshot is at index %d", ErrLostState, first, s.base.index)
	}
	end.Truncated = first > 2
	for index := first; index <= last; index++ {
		var l raft.Log
		if err := s.log.GetLog(index, &l); err != nil {
			return end, err
		}
		if index > s.base.index {
			if end.Term, end.Index, end.AppendedAt = l.Term, l.Index, l.AppendedAt; l.Type == raft.LogConfiguration {
				end.Members = peersOf(raft.DecodeConfiguration(l.Data))
			}
		}
		if l.Type != raft.LogCommand {
			continue
		}
		if err := fn(Entry{Index: l.Index, Term: l.Term, Data: l.Data, Members: end.Members}); err != nil {
			return end, err
		}
	}
	return end, nil
}

// ScanCommands calls fn with the data of every command after an index in a log that no group has open.
func ScanCommands(log LogStore, after uint64, fn func(data []byte) error) error {
	first, errFirst := log.FirstIndex()
	last, errLast := log.LastIndex()
	if err := errors.Join(errFirst, errLast); err != nil {
		return err
	}
	for index := max(first, after+1); index <= last; index++ {
		var l raft.Log
		err := log.GetLog(index, &l)
		if err == nil && l.Type == raft.LogCommand {
			err = fn(l.Data)
		}
		if err != nil {
			return err
		}
	}
	return nil
}
