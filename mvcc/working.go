package mvcc

import (
	"errors"

	"kahuna/internal/op"
	"kahuna/internal/storage"
)

// ErrOrder is returned when an operation meets a version at or above its own timestamp. The
// operation changes nothing and must be proposed again with a new timestamp.
var ErrOrder = errors.New("mvcc: the operation's timestamp is not above the current version")

// Working is the View of one log operation: the state of a batch with the operation's writes on
// top. Nothing reaches the batch before Flush, so a rejected or failed operation leaves no trace.
type Working struct {
	r    Reader
	now  op.Timestamp // timestamp of the running operation
	end  op.Timestamp // timestamp of the written versions
	rows []row
	at   map[string]int // index of rows by name, once there are manyRows
	// large is the one name whose old chunked value is held in memory. Its Space is 0 if there is
	// none.
	large op.Name
	key   []byte // reused for reads
	held  int    // total size of the written values
	// expiry is EarliestExpiry at the end of the last command of a pipeline.
	expiry op.Timestamp

	version op.ClusterVersion
}

// manyRows is the number of rows from which lookups use a map.
const manyRows = 16

type row struct {
	name    op.Name
	old     stored
	raw     []byte // the encoding of old
	had     bool
	next    Record
	written bool
	events  op.Events // of the writes; see events.go
	// wasDeleted is set if the key did not exist after the last operation that has events.
	wasDeleted bool
	// pipelined is nil unless an earlier command of a pipeline has written the name. old is then the
	// version of the last such command.
	pipelined *pipelined
}

// Reset starts a new operation at a timestamp and reuses the memory.
func (w *Working) Reset(r Reader, now op.Timestamp) { w.ResetRange(r, now, 1) }

// ResetRange starts n operations that take effect atomically. They get consecutive timestamps
// starting at now, so that no two grants of a lock have the same token. All writes get the last of
// these timestamps, and expiry is evaluated at it.
func (w *Working) ResetRange(r Reader, now op.Timestamp, n int) {
	clear(w.rows)
	w.r, w.now, w.end, w.rows, w.at, w.large, w.held = r, now, now+op.Timestamp(n)-1, w.rows[:0], nil, op.Name{}, 0
	w.expiry = 0
}

// Advance moves to the next operation's timestamp.
func (w *Working) Advance() { w.now = min(w.now+1, w.end) }

// Now returns the timestamp of the running operation.
func (w *Working) Now() op.Timestamp { return w.now }

// SetVersion sets the version of this and all later operations.
func (w *Working) SetVersion(v op.ClusterVersion) { w.version = v }

// Version returns the cluster version whose rules the operation must follow.
func (w *Working) Version() op.ClusterVersion { return w.version }

func (w *Working) row(n op.Name) (*row, error) {
	if r := w.find(n); r != nil {
		return r, nil
	}
	r := row{name: n}
	if err := w.load(&r); err != nil {
		return nil, err
	}
	w.rows = append(w.rows, r)
	if w.at != nil {
		w.at[string(storage.AppendCurrent(nil, n))] = len(w.rows) - 1
	}
	return &w.rows[len(w.rows)-1], nil
}

// load reads the current record of a new row, and checks that the operation may use it.
func (w *Working) load(r *row) (err error) {
	w.key = storage.AppendCurrent(w.key[:0], r.name)
	r.raw, r.had, err = w.r.Get(w.key)
	if err == nil && r.had {
		r.old, err = decode(r.raw)
	}
	switch {
	case err != nil:
		return err
	case r.old.intent:
		return blocked(w.r, r.name)
	case r.old.TS >= w.now:
		return ErrOrder
	}
	return nil
}

// readPage reads a page of a collection without adding it to the operation's rows. The key's own
// record protects its pages, so a page that is only read needs no intent.
func (w *Working) readPage(n op.Name) (Record, bool, error) {
	r := row{name: n}
	if err := w.load(&r); err != nil || !r.old.liveAt(w.end) {
		return Record{Rev: r.old.Rev}, false, err
	}
	err := r.old.loadValue(w.r, n)
	return r.old.Record, err == nil, err
}

func (w *Working) find(n op.Name) *row {
	if len(w.rows) < manyRows {
		for i := range w.rows {
			if w.rows[i].name.Equal(n) {
				return &w.rows[i]
			}
		}
		return nil
	}
	if w.at == nil {
		w.at = make(map[string]int, 2*manyRows)
		for i := range w.rows {
			w.at[string(storage.AppendCurrent(nil, w.rows[i].name))] = i
		}
	}
	if i, ok := w.at[string(storage.AppendCurrent(nil, n))]; ok {
		return &w.rows[i]
	}
	return nil
}

// Get returns the live version of a name, including the operation's own writes.
func (w *Working) Get(n op.Name) (Record, bool, error) {
	if n.Space == op.SpacePage && w.find(n) == nil {
		return w.readPage(n)
	}
	r, err := w.row(n)
	if err != nil {
		return Record{}, false, err
	}
	if r.written {
		if r.next.Deleted {
			return Record{Rev: r.next.Rev}, false, nil
		}
		return r.next, true, nil
	}
	if !r.old.liveAt(w.end) {
		return Record{Rev: r.old.Rev}, false, nil
	}
	if r.old.chunks > 0 && r.old.Value == nil {
		w.dropLargeValue()
		w.large = n
	}
	if err := r.old.loadValue(w.r, n); err != nil {
		return Record{}, false, err
	}
	return r.old.Record, true, nil
}

// Stat implements Stater. Below cluster version 3 it is Get, because Bytes counts a loaded value.
func (w *Working) Stat(n op.Name) (Record, bool, error) {
	r, err := w.row(n)
	if err != nil {
		return Record{}, false, err
	}
	if w.version >= op.V3 && !r.written && r.old.liveAt(w.end) {
		s := r.old
		s.omitString(inlineBytesMax)
		return s.Record, true, nil
	}
	return w.Get(n)
}

// ValueSize returns the size of the value that Get would return, and whether Get has that in memory.
func (w *Working) ValueSize(n op.Name) (size int, loaded bool, err error) {
	r, err := w.row(n)
	switch {
	case err != nil:
		return 0, false, err
	case r.written:
		return len(r.next.Value), true, nil
	case !r.old.liveAt(w.end):
		return 0, true, nil
	case r.old.chunks > 0 && r.old.Value == nil:
		return int(r.old.chunks), false, nil
	}
	return len(r.old.Value), true, nil
}

// Peek is Get for a name that the caller protects through another one. It gets no read intent.
func (w *Working) Peek(n op.Name) (Record, bool, error) {
	known := len(w.rows)
	rec, live, err := w.Get(n)
	if len(w.rows) > known {
		w.rows[known] = row{}
		w.rows = w.rows[:known]
		delete(w.at, string(storage.AppendCurrent(nil, n)))
	}
	return rec, live, err
}

// dropLargeValue frees the chunked value read last. The operations of an entry may read more such
// values than fit in memory.
func (w *Working) dropLargeValue() {
	if w.large.Space == 0 {
		return
	}
	if r := w.find(w.large); r != nil {
		r.old.Value = nil
	}
}

// Put writes a new version. Several writes to a name in one operation create one version and one
// revision.
func (w *Working) Put(n op.Name, rec Record) (Record, error) {
	r, err := w.row(n)
	if err != nil {
		return Record{}, err
	}
	rec.TS, rec.Rev, rec.Deleted = w.end, r.old.Rev+1, false
	w.write(r, rec)
	return rec, nil
}

func (w *Working) write(r *row, next Record) {
	w.held += len(next.Value) - len(r.next.Value)
	r.next, r.written = next, true
}

// Held returns the total size of the written values, which stay in memory until Flush.
func (w *Working) Held() int { return w.held }

// PutExpiry writes a version with the same revision and a new expiry.
func (w *Working) PutExpiry(n op.Name, at op.Timestamp) error {
	rec, live, err := w.Get(n)
	if err != nil || !live {
		return err
	}
	r, err := w.row(n)
	if err != nil {
		return err
	}
	rec.TS, rec.ExpireAt = w.end, at
	w.write(r, rec)
	return nil
}

// Delete writes a tombstone. A key that the operation itself created gets one too, because the
// client may have been given its revision. Any other name without a record leaves nothing.
func (w *Working) Delete(n op.Name) (uint64, error) { return w.delete(n, nil) }

// DeleteWithValue implements Annotator.
func (w *Working) DeleteWithValue(n op.Name, value []byte) error {
	_, err := w.delete(n, value)
	return err
}

// Pending implements Annotator.
func (w *Working) Pending(n op.Name) Record {
	r := w.find(n)
	if r == nil || !r.written {
		return Record{}
	}
	return r.next
}

func (w *Working) delete(n op.Name, value []byte) (uint64, error) {
	r, err := w.row(n)
	if err != nil {
		return 0, err
	}
	if !r.had && !(r.written && keepsFirstTombstone(w.version, n)) {
		r.written = false
		return 0, nil
	}
	w.write(r, Record{TS: w.end, Rev: r.old.Rev + 1, Deleted: true, Type: r.old.Type, Value: value})
	return r.next.Rev, nil
}

// Bytes returns an upper bound of the batch bytes that Flush needs.
func (w *Working) Bytes() (n int) {
	for i := range w.rows {
		switch r := &w.rows[i]; {
		case r.pipelined != nil:
			n += r.pipelined.bytes(r.name)
		case r.written:
			n += replaceBytes(r.name, &r.old, len(r.next.Value))
		}
	}
	return n
}

// Flush writes all versions to the batch. After ErrNoRoom it has written nothing.
func (w *Working) Flush(to Writer) error {
	if err := to.CheckRoom(w.Bytes()); err != nil {
		return err
	}
	for i := range w.rows {
		switch r := &w.rows[i]; {
		case r.pipelined != nil:
			if err := to.replaceAll(r.name, r.pipelined, w.end); err != nil {
				return err
			}
		case r.written && r.amended():
			to.overwrite(r.name, &r.old, r.next)
		case r.written:
			to.replace(r.name, r.old, r.raw, r.had, r.next, r.events)
		}
	}
	return nil
}

// Names returns the names that the operation has read or written.
func (w *Working) Names() (names []op.Name) {
	for i := range w.rows {
		names = append(names, w.rows[i].name)
	}
	return names
}

// PutIntents writes the operation's writes as intents of a transaction, and read intents on the names
// that it only read. After ErrNoRoom it has written nothing.
func (w *Working) PutIntents(to Writer, txn op.TxnID, primary op.Name) error {
	intents := make([]intent, len(w.rows))
	bytes, largest := 0, 0
	for k := range w.rows {
		r, i := &w.rows[k], &intents[k]
		i.Intent = op.Intent{Txn: txn, Primary: primary, Prewritten: w.end}
		var resolved int
		i.format, i.write, resolved = r.intent()
		old := &r.old
		if r.pipelined != nil {
			old = &r.pipelined.base
		}
		bytes += old.inlineBytes() + len(i.write.Value) + len(i.write.Events) +
			rowBytes(r.name, 3+int(chunkCount(uint64(len(i.write.Value))))) + rowBytes(primary, 1)
		largest = max(largest, resolved)
	}
	if err := to.CheckRoom(max(bytes, largest)); err != nil {
		return err
	}
	for k := range intents {
		if err := to.putIntent(&intents[k]); err != nil {
			return err
		}
	}
	return nil
}

// intent returns the format and the write of the row's intent, and the batch bytes that its
// resolution needs.
func (r *row) intent() (format byte, write op.Write, resolved int) {
	if r.pipelined != nil {
		encoded := op.EncodePipelinedWrites(r.pipelined.writes)
		return pipelinedFormat, op.Write{Name: r.name, Value: encoded}, r.pipelined.resolveBytes(r.name, len(encoded))
	}
	resolved = resolveBytes(r.name, &r.old, len(r.next.Value))
	if r.written {
		return recordFormat, r.write(), resolved
	}
	return readFormat, op.Write{Name: r.name}, resolved
}

func (r *row) write() op.Write {
	return op.Write{Name: r.name, Type: r.next.Type, Value: r.next.Value, Deleted: r.next.Deleted, NoRev: r.next.NoRev,
		ExpireAt: r.next.ExpireAt, KeepRev: r.next.Rev == r.old.Rev, Lease: r.next.Lease, Events: r.events}
}

// EarliestExpiry returns the earliest expiry of the live versions that the operation accessed, or 0 if there
// is none.
func (w *Working) EarliestExpiry() op.Timestamp {
	at := w.expiry
	for i := range w.rows {
		if r := &w.rows[i].old; r.liveAt(w.end) {
			at = op.EarlierExpiry(at, r.ExpireAt)
		}
	}
	return at
}

// Seen returns the version that a name had before the operation, for comparison with a WATCH.
func (w *Working) Seen(n op.Name) (op.ReadVersion, error) {
	r, err := w.row(n)
	if err != nil {
		return op.ReadVersion{}, err
	}
	return op.ReadVersion{Name: n, TS: r.old.TS, Live: r.old.liveAt(w.end)}, nil
}

// DeleteExpired deletes a name if its current version was written at ts and has expired or is flushed.
func (w *Working) DeleteExpired(n op.Name, ts op.Timestamp) (bool, error) {
	r, err := w.row(n)
	if err != nil {
		return false, err
	}
	if r.old.TS != ts || r.old.Deleted || r.old.liveAt(w.end) {
		return false, nil
	}
	_, err = w.Delete(n)
	return err == nil, err
}
