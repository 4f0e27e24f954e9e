package mvcc

import (
	"encoding/binary"
	"errors"

	"kahuna/internal/base/codec"
	"kahuna/internal/op"
	"kahuna/internal/storage"
)

// intent is a transaction's provisional write to a name. Its encoding is the format byte, prewrite
// timestamp, transaction ID, length of a chunked value, primary key, and the write as package op
// encodes it. Until the intent is resolved, the chunks of a large value are stored under the
// prewrite timestamp, which no version of the name has.
//
// A read intent writes nothing. It blocks other writers of a name that its transaction only read,
// and does not block readers.
type intent struct {
	op.Intent
	write  op.Write
	chunks uint64
	format byte
}

// The format bytes of intents, besides recordFormat for a single write.
const (
	readFormat      = 2
	pipelinedFormat = 3 // the value is a list of op.PipelinedWrite
)

func (i *intent) encode() []byte {
	const fixedBytes = 56 // usually enough for the numbers and the lengths
	w := &i.write
	b := make([]byte, 0, fixedBytes+len(i.Primary.Key)+len(w.Name.Key)+len(w.Name.Sub)+len(w.Value)+len(w.Events))
	b = append(b, i.format)
	b = binary.BigEndian.AppendUint64(b, uint64(i.Prewritten))
	b = binary.BigEndian.AppendUint64(b, uint64(i.Txn))
	b = binary.BigEndian.AppendUint64(b, i.chunks)
	return op.AppendWrite(b, i.Primary, w)
}

// decodeIntent decodes an intent, without its value if that is chunked. It copies n.
func decodeIntent(n op.Name, b []byte) (i intent, err error) {
	d := codec.NewDecoder(b)
	i.format = d.Byte()
	i.Prewritten, i.Txn, i.chunks = op.Timestamp(d.BigEndian64()), op.Timestamp(d.BigEndian64()), d.BigEndian64()
	if d.Bad() || i.format < recordFormat || i.format > pipelinedFormat {
		return i, ErrDamaged
	}
	i.Name = n.Clone()
	if i.Primary, i.write, err = op.DecodeWrite(d.Rest()); err != nil {
		return i, ErrDamaged
	}
	return i, nil
}

func loadIntent(r Reader, n op.Name) (intent, error) {
	b, ok, err := r.Get(storage.AppendIntent(nil, n))
	if err != nil {
		return intent{}, err
	}
	if !ok {
		return intent{}, ErrDamaged
	}
	return decodeIntent(n, b)
}

// blocked returns the IntentError for the intent on a name.
func blocked(r Reader, n op.Name) error {
	i, err := loadIntent(r, n)
	if err != nil {
		return err
	}
	return &IntentError{Intent: i.Intent}
}

// checkIntent returns an IntentError if the intent on a name belongs to another transaction and may
// commit below a timestamp. An intent always commits above its prewrite timestamp.
func checkIntent(r Reader, n op.Name, txn op.TxnID, below op.Timestamp) error {
	i, err := loadIntent(r, n)
	if err != nil || i.format == readFormat || i.Txn == txn || i.Prewritten >= below {
		return err
	}
	return &IntentError{Intent: i.Intent}
}

// ErrConflict is returned when another writer changed a name after the transaction's snapshot.
var ErrConflict = errors.New("mvcc: a version is newer than the transaction's snapshot")

// Admit checks whether a transaction whose snapshot is at since may write an intent. It returns
// ErrConflict if the name has a newer version, and an IntentError if it has another transaction's
// intent. Otherwise it returns upper bounds of the batch bytes needed to write the intent and to
// resolve it later.
func Admit(r Reader, txn op.TxnID, since op.Timestamp, primary op.Name, write *op.Write) (prewriteBytes, resolved int, err error) {
	n := write.Name
	cur, _, err := load(r, n)
	if err != nil {
		return 0, 0, err
	}
	var was intent
	if cur.intent {
		if was, err = loadIntent(r, n); err != nil {
			return 0, 0, err
		}
		if was.Txn != txn {
			return 0, 0, &IntentError{Intent: was.Intent}
		}
	} else if max(cur.TS, cur.flushedAt) > since {
		return 0, 0, ErrConflict
	}
	keys := 2 + int(chunkCount(uint64(len(write.Value)))) + int(chunkCount(was.chunks))
	prewriteBytes = len(cur.Value) + len(write.Value) + len(write.Events) + rowBytes(n, keys+1) + rowBytes(primary, 1)
	return prewriteBytes, resolveBytes(n, &cur, len(write.Value)), nil
}

// resolveBytes returns an upper bound of the batch bytes needed to resolve an intent. An intent
// whose resolution does not fit in an empty batch must not be written, because it could never be
// removed.
func resolveBytes(n op.Name, cur *stored, valueBytes int) int {
	keys := 2
	if valueBytes > inlineBytesMax {
		keys += int(chunkCount(uint64(valueBytes)))
	}
	return replaceBytes(n, cur, valueBytes) + rowBytes(n, keys)
}

// PutIntent writes an intent that Admit has accepted. Writing it again keeps the first prewrite
// timestamp, which must stay below a commit timestamp that may have been allocated since.
func (w Writer) PutIntent(now op.Timestamp, txn op.TxnID, primary op.Name, write op.Write) error {
	return w.putIntent(&intent{Txn: txn, Primary: primary, Prewritten: now, write: write, format: recordFormat})
}

// PutReadIntent is PutIntent for a read intent on the name of a write.
func (w Writer) PutReadIntent(now op.Timestamp, txn op.TxnID, primary op.Name, write op.Write) error {
	return w.putIntent(&intent{Txn: txn, Primary: primary, Prewritten: now, write: op.Write{Name: write.Name}, format: readFormat})
}

func (w Writer) putIntent(i *intent) error {
	n := i.write.Name
	cur, had, err := load(w.Batch, n)
	if err != nil {
		return err
	}
	if w.Rewrote != nil && i.format != readFormat {
		last, err := i.lastWrite(w.Batch)
		if err != nil {
			return err
		}
		w.noteRewrite(n, &cur, new(version(&last, cur, i.Prewritten)))
	}
	if cur.intent {
		was, err := loadIntent(w.Batch, n)
		if err != nil {
			return err
		}
		i.Prewritten = was.Prewritten
		w.dropChunks(n, was.Prewritten, was.chunks)
	} else {
		w.countIntents(1)
	}
	if value := i.write.Value; len(value) > inlineBytesMax {
		w.putChunks(n, i.Prewritten, value)
		i.chunks, i.write.Value = uint64(len(value)), nil
	}
	w.Batch.Set(storage.AppendIntent(nil, n), i.encode())
	cur.intent = true
	w.Batch.Set(storage.AppendCurrent(nil, n), cur.encode())
	w.indexName(n, had)
	return nil
}

// Resolve commits a transaction's intent on a name at a timestamp, or removes it. It reports
// whether the intent existed, and is idempotent. After ErrNoRoom it has written nothing.
func (w Writer) Resolve(n op.Name, txn op.TxnID, committed bool, at op.Timestamp) (bool, error) {
	cur, _, err := load(w.Batch, n)
	if err != nil || !cur.intent {
		return false, err
	}
	i, err := loadIntent(w.Batch, n)
	if err != nil || i.Txn != txn {
		return false, err
	}
	if committed && i.format == pipelinedFormat {
		err := w.resolvePipelined(&i, cur, at)
		return err == nil, err
	}
	if err := w.CheckRoom(resolveBytes(n, &cur, len(i.write.Value)+int(i.chunks))); err != nil {
		return false, err
	}
	if committed && i.chunks > 0 {
		if i.write.Value, err = readChunks(w.Batch, n, i.Prewritten, i.chunks); err != nil {
			return false, err
		}
	}
	w.dropIntent(&i)
	cur.intent = false
	firstTombstone := i.write.Deleted && cur.TS == 0
	if committed && i.format != readFormat && (!firstTombstone || keepsFirstTombstone(w.Version, n)) {
		w.replace(n, cur, nil, true, version(&i.write, cur, at), i.write.Events)
		return true, nil
	}
	if cur.TS == 0 {
		w.remove(n)
		return true, nil
	}
	w.Batch.Set(storage.AppendCurrent(nil, n), cur.encode())
	return true, nil
}

// dropIntent deletes an intent and its chunks. The caller rewrites the current record.
func (w Writer) dropIntent(i *intent) {
	w.dropChunks(i.Name, i.Prewritten, i.chunks)
	w.countIntents(-1)
	w.Batch.Delete(storage.AppendIntent(nil, i.Name))
}

// version returns the version that a write becomes on top of cur.
func version(write *op.Write, cur stored, at op.Timestamp) Record {
	r := Record{TS: at, Rev: cur.Rev + 1, Type: op.Type(write.Type), Deleted: write.Deleted, NoRev: write.NoRev,
		ExpireAt: write.ExpireAt, Value: write.Value, Lease: write.Lease}
	if write.KeepRev {
		r.Rev = cur.Rev
	}
	return r
}

// Unchanged reports whether a name still has the version that a transaction read. The deletion of a
// version that had already expired is not a change. It returns an IntentError for another
// transaction's intent, which might commit first.
func Unchanged(r Reader, seen op.ReadVersion, txn op.TxnID) (bool, error) {
	cur, _, err := load(r, seen.Name)
	if err != nil {
		return false, err
	}
	if cur.intent {
		if err := checkIntent(r, seen.Name, txn, op.MaxTimestamp); err != nil {
			return false, err
		}
	}
	if seen.Live {
		return cur.TS == seen.TS && cur.flushedAt == 0, nil
	}
	if cur.TS == seen.TS {
		return true, nil
	}
	if seen.Name.Space == op.SpaceIdem { // its deletion leaves no tombstone
		return cur.TS == 0, nil
	}
	was, ok, err := deletedVersion(r, seen.Name, &cur)
	return ok && was.TS == seen.TS, err
}

// deletedVersion returns the expiring or flushed version that the tombstone cur replaced. ok is false
// if cur is not a tombstone or replaced anything else.
func deletedVersion(r Reader, n op.Name, cur *stored) (was stored, ok bool, err error) {
	if !cur.Deleted {
		return was, false, nil
	}
	was, err = older(r, n, cur.TS-1)
	return was, err == nil && (was.ExpireAt > 0 || was.flushedAt > 0), err
}

// Intents calls fn for the intents of a space, starting at a position.
func Intents(r Reader, sp op.Space, from op.Position, fn func(op.Intent) (more bool, err error)) error {
	lo, hi := storage.Bounds(storage.KindIntent, sp, from, op.Position{})
	return storage.ScanLive(r, lo, hi, func(key, value []byte) (bool, error) {
		n, err := storage.ParseIntent(key)
		if err != nil {
			return false, err
		}
		i, err := decodeIntent(n, value)
		if err != nil {
			return false, err
		}
		return fn(i.Intent)
	})
}
