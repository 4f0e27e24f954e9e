package kvcopy

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"kahuna/client"
	"kahuna/internal/app/kvfile"
	"kahuna/internal/app/remote"
	"kahuna/internal/op"
)

// tree has the entries of an import that replaces a prefix.
//
// The transaction lists the prefix, so it commits only if no key there has changed since. It need not compare a key
// again whose listed version the import has compared before. That keeps it short, and so it seldom conflicts.
type tree struct {
	prefix string
	// own is the prefix of the keys that the import may delete; see ownPrefix.
	own     string
	entries []*entry
	// keys has the entries other than sequences.
	keys map[string]*entry
	// busy has the entries whose keys other clients have written during the import.
	busy map[*entry]bool
}

func (t *tree) add(e *entry) {
	t.entries = append(t.entries, e)
	if e.Type != kvfile.Sequence {
		t.keys[e.Key] = e
	}
}

// separators end the levels of a name. A prefix that ends with one of wordSeparators also ends where its author means it to.
const separators, wordSeparators = "/:.", "_-"

// ownPrefix returns the prefix of the tree that the keys of the file form. That is longer than t.prefix if t.prefix ends
// inside a level, and all keys complete that level in the same way. The other names under t.prefix then belong to
// neighbouring trees, as config-prod/db does for the prefix config and a file with keys under config/.
func (t *tree) ownPrefix() string {
	if strings.ContainsAny(t.prefix[len(t.prefix)-1:], separators+wordSeparators) {
		return t.prefix
	}
	own := ""
	for key := range t.keys {
		end := strings.IndexAny(key[len(t.prefix):], separators)
		if end < 0 || !strings.HasPrefix(key, own) {
			return t.prefix
		}
		own = key[:len(t.prefix)+end+1]
	}
	return own
}

// refresh lists the prefix, and adds an entry for each further key. It returns the entries whose comparison is outdated.
func (t *tree) refresh(ctx context.Context, send func(context.Context, ...[]string) ([]client.Reply, error)) (outdated []*entry, err error) {
	listed := make(map[*entry]op.Timestamp, len(t.keys))
	list := []string{"KPREFIX", t.prefix, "KEYSONLY", "META", "LIMIT", fmt.Sprint(pageKeys)}
	for after, more := []string(nil), true; more; {
		replies, err := send(ctx, slices.Concat(list, after))
		if err != nil {
			return nil, fmt.Errorf("cannot list the prefix %.200q: %w", t.prefix, err)
		}
		page := replies[0].Parts
		if len(page) != 2 {
			return nil, remote.Malformed("KPREFIX")
		}
		for i := range page[1].Parts {
			key, written := page[1].Parts[i].Field("key"), page[1].Parts[i].Field("timestamp")
			if key == nil || written == nil {
				return nil, remote.Malformed("KPREFIX")
			}
			if t.keys[key.Text] == nil {
				t.add(&entry{Key: key.Text, cost: keyCost + len(key.Text)})
			}
			listed[t.keys[key.Text]] = op.Timestamp(written.Int)
		}
		after, more = []string{"AFTER", page[0].Text}, !page[0].Nil()
	}
	return t.filter(func(e *entry) bool { return e.Type != kvfile.Sequence && e.compared != listed[e] }), nil
}

func (t *tree) filter(keep func(*entry) bool) []*entry {
	return slices.DeleteFunc(slices.Clone(t.entries), func(e *entry) bool { return !keep(e) })
}

// replaceTree makes the prefix equal to the file in one transaction.
func (im *importer) replaceTree(ctx context.Context) error {
	t := im.tree
	return im.transact(ctx, transaction{
		inDoubt:      func() { noteDoubt(t.entries) },
		conflictsMax: requiredConflictsMax,
		plan: func(ctx context.Context, at op.Timestamp) (bool, error) {
			// After a conflict, this locks the busy keys before the listing reads them.
			if err := im.fetch(ctx, t.filter(func(e *entry) bool { return t.busy[e] })); err != nil {
				return false, err
			}
			outdated, err := t.refresh(ctx, im.conn.Send)
			if err != nil {
				return false, err
			}
			for _, e := range outdated {
				t.busy[e] = true
			}
			writes := func(e *entry) bool { return e.outcome.writes() }
			outdated = append(outdated, t.filter(func(e *entry) bool { return e.Type == kvfile.Sequence && writes(e) })...)
			if err := im.fetch(ctx, t.filter(func(e *entry) bool { return writes(e) || t.busy[e] })); err != nil {
				return false, err
			}
			if err := im.compare(ctx, at, outdated); err != nil {
				return false, err
			}
			return im.write(ctx, t.entries)
		},
	})
}
