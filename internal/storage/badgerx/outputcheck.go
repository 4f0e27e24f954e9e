package badgerx

import (
	"bytes"
	"errors"
	"fmt"
	"runtime/debug"
	"sync"

	"github.com/dgraph-io/badger/v4/pb"
	"google.golang.org/protobuf/runtime/protoiface"
)

// This file makes a compaction fail if Badger could not create one of its tables.
//
// Badger drops every error of table.CreateTable in a compaction (levelsController.subcompact). It
// would then record the remaining tables in MANIFEST and delete the input, and with it the keys of
// the missing table. No log message, metric or file shows the failure: after a failed msync the
// table's file even looks complete.
//
// The check compares two numbers. Badger logs a debug message for each table that it has built in
// memory, which Logger counts. When all writes have ended, Badger encodes a MANIFEST record that
// lists the tables that it has created. init wraps the encoder of that record, and the wrapper
// returns an error if a table is missing. At that point Badger has changed neither MANIFEST nor its
// levels. It deletes the new tables and keeps the input, so no reader sees the loss, and a crash at
// any moment is safe.
//
// The encoder is shared by all databases of the process and receives only the record. A compaction
// is therefore identified by its goroutine, which starts the subcompactions that log the messages,
// and then encodes the record. Only a compaction deletes tables, so a record that does so is refused if
// no compaction is registered for it. The check therefore fails closed if the messages or Go's stack
// traces change.

// ErrTableNotCreated reports a compaction that was aborted because part of its output is missing.
var ErrTableNotCreated = errors.New("a compaction could not create a table")

// errUnknownCompaction reports a record that deletes tables and could not be checked.
var errUnknownCompaction = errors.New("a compaction was aborted without loss of data, because its output cannot be checked; " +
	"build Kahuna with the versions of Go and Badger that go.mod names")

// compactionOutput is what a running compaction has logged.
type compactionOutput struct {
	logger Logger
	// built is the number of tables that the compaction has built in memory.
	built int
}

// outputs holds the running compactions of the process.
var outputs = outputRegistry{byGoroutine: map[string]compactionOutput{}}

type outputRegistry struct {
	mu          sync.Mutex
	byGoroutine map[string]compactionOutput
}

// add counts tables for the compaction that started the calling goroutine.
func (r *outputRegistry) add(l Logger, tables int) {
	id := parentGoroutineID()
	r.mu.Lock()
	defer r.mu.Unlock()
	old := r.byGoroutine[id]
	r.byGoroutine[id] = compactionOutput{logger: l, built: old.built + tables}
}

// take removes and returns the compaction that runs on the calling goroutine.
func (r *outputRegistry) take() (output compactionOutput, ok bool) {
	id := goroutineID()
	r.mu.Lock()
	defer r.mu.Unlock()
	output, ok = r.byGoroutine[id]
	delete(r.byGoroutine, id)
	return output, ok
}

// recordMethods holds the encoder of MANIFEST records, and marshalRecord is the one that protobuf provides.
var (
	recordMethods = new(pb.ManifestChangeSet).ProtoReflect().ProtoMethods()
	marshalRecord = recordMethods.Marshal
)

func init() { recordMethods.Marshal = marshalCheckedRecord }

func marshalCheckedRecord(in protoiface.MarshalInput) (protoiface.MarshalOutput, error) {
	record := in.Message.Interface().(*pb.ManifestChangeSet)
	var err error
	if output, ok := outputs.take(); ok {
		err = output.check(record)
	} else if len(tableIDs(record, pb.ManifestChange_DELETE)) > 0 {
		err = errUnknownCompaction
	}
	if err != nil {
		return protoiface.MarshalOutput{}, err
	}
	appendRecord(record.Changes)
	return marshalRecord(in)
}

// check returns an error if the compaction must not write the record to MANIFEST.
func (o compactionOutput) check(record *pb.ManifestChangeSet) error {
	if created := len(tableIDs(record, pb.ManifestChange_CREATE)); created != o.built {
		err := fmt.Errorf("%w (%d of %d were created) and was aborted without loss of data; "+
			"check the disk, its free inodes and the limit on open files", ErrTableNotCreated, created, o.built)
		o.logger.OnFailure(err)
		return err
	}
	if o.logger.BeforeCommit == nil {
		return nil
	}
	return o.logger.BeforeCommit(tableIDs(record, pb.ManifestChange_DELETE))
}

// goroutineID returns the ID of the calling goroutine. Its stack trace starts with "goroutine ID [".
func goroutineID() string { return string(bytes.Fields(debug.Stack())[1]) }

// parentGoroutineID returns the ID of the goroutine that started the calling one. The stack trace
// ends with "created by FUNCTION in goroutine ID" and a position.
func parentGoroutineID() string {
	_, rest, _ := bytes.Cut(debug.Stack(), []byte(" in goroutine "))
	id, _, _ := bytes.Cut(rest, []byte("\n"))
	return string(id)
}
