package command

import (
	"slices"

	"kahuna/internal/op"
)

// writtenBytesMax limits the names that a Written holds. Beyond it, any key counts as written.
const writtenBytesMax = 1 << 20

// Written collects the keys that a tracking client's command or transaction changes, so that the client
// can drop them from its cache at once. It may list more keys than have changed, such as those of a
// transaction's earlier attempts. A nil Written collects nothing.
type Written struct {
	keys  []string // stored names, possibly repeated
	bytes int
	all   bool
}

// Note adds the keys that ops may have changed.
func (w *Written) Note(ops []op.Op, out []op.Outcome) {
	if w == nil {
		return
	}
	for i, o := range ops {
		name := o.Target()
		uncertain := out[i].Err != nil && !o.ReadOnly()
		if name.Space == op.SpaceKey && (uncertain || op.MayHaveChanged(o, &out[i].Result)) {
			w.NoteKey(name.Key)
		}
	}
}

// NoteKey adds a stored name.
func (w *Written) NoteKey(key []byte) {
	if w == nil || w.all || len(key) == 0 || len(w.keys) > 0 && w.keys[len(w.keys)-1] == string(key) {
		return
	}
	w.keys = append(w.keys, string(key))
	w.bytes += len(key) + 16
	if w.bytes > writtenBytesMax {
		w.NoteAll()
	}
}

// NoteAll records a write that does not name its keys.
func (w *Written) NoteAll() {
	if w != nil {
		*w = Written{all: true}
	}
}

// Take returns the distinct keys, or reports that any key may have changed. It empties w.
func (w *Written) Take() (keys []string, all bool) {
	if w == nil {
		return nil, false
	}
	keys, all = w.keys, w.all
	*w = Written{}
	slices.Sort(keys)
	return slices.Compact(keys), all
}

// NoteChanges tells client-side caching and the audit log which keys ops may have changed.
func (c *Call) NoteChanges(ops []op.Op, out []op.Outcome) { c.noteChanges(c.Row, ops, out) }

func (c *Call) noteChanges(row *Row, ops []op.Op, out []op.Outcome) {
	c.Written.Note(ops, out)
	if c.AuditsKeys.Load() {
		c.Host.NoteChanges(row, ops, out, c.InTxn)
	}
}
