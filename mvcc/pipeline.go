package mvcc

import (
	"bytes"

	"kahuna/internal/op"
	"kahuna/internal/storage"
)

// The commands of a pipeline that commit together (see op.Pipeline) share a working set, but each
// sees the writes of the earlier ones as stored versions. A name can therefore get several versions
// from one commit. Until the commit, one intent holds all of them as its value.

// pipelined is what the commands of a pipeline have written to one name.
type pipelined struct {
	base   stored // the record before the first write
	had    bool
	writes []op.PipelinedWrite
}

// BeginCommand starts a command of a pipeline at a timestamp.
func (w *Working) BeginCommand(now op.Timestamp) { w.now, w.end = now, now }

// EndCommand turns the writes of a command into the versions that the next command reads. behind is
// the number of commands that follow it.
func (w *Working) EndCommand(behind uint32) {
	w.dropLargeValue()
	w.large, w.expiry = op.Name{}, w.EarliestExpiry()
	for i := range w.rows {
		r := &w.rows[i]
		if !r.written {
			continue
		}
		if r.pipelined == nil {
			r.pipelined = &pipelined{base: r.old, had: r.had}
		}
		write := op.PipelinedWrite{Write: r.write(), Behind: behind, Amend: r.amended()}
		write.Name = op.Name{}
		r.pipelined.writes = append(r.pipelined.writes, write)
		r.next.Editable = false
		r.old, r.raw, r.had = stored{Record: r.next}, nil, true
		r.next, r.written, r.events = Record{}, false, nil
	}
}

// EndPipeline sets the timestamp of the pipeline's last command, from which Flush counts back.
func (w *Working) EndPipeline(last op.Timestamp) { w.end = last }

// bytes returns an upper bound of the batch bytes that replaceAll needs.
func (p *pipelined) bytes(n op.Name) (bytes int) {
	old := p.base
	for i := range p.writes {
		value := p.writes[i].Value
		bytes += replaceBytes(n, &old, len(value))
		// Only the last version becomes the current record, so each value is written once, even if it is inline.
		old = stored{Value: value, chunks: uint64(len(value))}
	}
	return bytes
}

// resolveBytes is the function of that name for an intent whose value is the encoded writes.
func (p *pipelined) resolveBytes(n op.Name, encodedBytes int) int {
	committed := p.bytes(n) + rowBytes(n, 2+int(chunkCount(uint64(encodedBytes))))
	return max(committed, resolveBytes(n, &p.base, encodedBytes))
}

// deferredKey is a Batch that holds back the writes of one key until flush. Scans do not see them.
type deferredKey struct {
	Batch
	key     []byte
	value   []byte // nil after a deletion
	written bool
}

func (d *deferredKey) Get(key []byte) ([]byte, bool, error) {
	if d.written && bytes.Equal(key, d.key) {
		return d.value, d.value != nil, nil
	}
	return d.Batch.Get(key)
}

func (d *deferredKey) Set(key, value []byte) {
	if !bytes.Equal(key, d.key) {
		d.Batch.Set(key, value)
		return
	}
	d.value, d.written = value, true
}

func (d *deferredKey) Delete(key []byte) {
	if !bytes.Equal(key, d.key) {
		d.Batch.Delete(key)
		return
	}
	d.value, d.written = nil, true
}

func (d *deferredKey) flush() {
	if d.value != nil {
		d.Batch.Set(d.key, d.value)
	} else if d.written {
		d.Batch.Delete(d.key)
	}
}

// replaceAll writes the versions of a pipeline whose last command has the timestamp last.
//
// Only the last version reaches the batch as the current record. The record cache shows each write of
// that record to readers at once, and they take one without an intent for the newest committed version.
func (w Writer) replaceAll(n op.Name, p *pipelined, last op.Timestamp) (err error) {
	current := &deferredKey{Batch: w.Batch, key: storage.AppendCurrent(nil, n)}
	w.Batch = current
	cur, had := p.base, p.had
	for i := range p.writes {
		if i > 0 {
			cur, had, err = load(w.Batch, n)
			if err != nil {
				return err
			}
		}
		write := &p.writes[i]
		if write.Amend {
			w.overwrite(n, &cur, version(&write.Write, cur, cur.TS))
			continue
		}
		w.replace(n, cur, nil, had, version(&write.Write, cur, last-op.Timestamp(write.Behind)), write.Events)
	}
	current.flush()
	return nil
}

// PipelinedResolveBytes replaces the last result of Admit if the value of a write holds the encoded writes
// of a pipeline. It returns op.ErrMalformed if it does not.
func PipelinedResolveBytes(r Reader, write *op.Write) (int, error) {
	cur, _, err := load(r, write.Name)
	if err != nil {
		return 0, err
	}
	writes, err := op.DecodePipelinedWrites(write.Value)
	if err != nil || len(writes) == 0 {
		return 0, op.ErrMalformed
	}
	p := pipelined{base: cur, writes: writes}
	return p.resolveBytes(write.Name, len(write.Value)), nil
}

// PutPipelinedIntent is PutIntent for such a write.
func (w Writer) PutPipelinedIntent(now op.Timestamp, txn op.TxnID, primary op.Name, write op.Write) error {
	return w.putIntent(&intent{Txn: txn, Primary: primary, Prewritten: now, write: write, format: pipelinedFormat})
}

// resolvePipelined commits the intent of a pipeline. cur is the current record of its name.
func (w Writer) resolvePipelined(i *intent, cur stored, at op.Timestamp) (err error) {
	encoded := i.write.Value
	if i.chunks > 0 {
		if encoded, err = readChunks(w.Batch, i.Name, i.Prewritten, i.chunks); err != nil {
			return err
		}
	}
	cur.intent = false
	p := pipelined{base: cur, had: true}
	p.writes, err = op.DecodePipelinedWrites(encoded)
	if err != nil {
		return ErrDamaged
	}
	if err := w.CheckRoom(p.resolveBytes(i.Name, len(encoded))); err != nil {
		return err
	}
	w.dropIntent(i)
	return w.replaceAll(i.Name, &p, at)
}
