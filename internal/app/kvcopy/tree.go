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

// sender sends commands, as remote.Conn.Send does.
type sender func(context.Context, ...[]string) ([]client.Reply, error)

// list lists the prefix with the options of KPREFIX META, and adds an entry for each further key. It calls each with the
// entry and the reply of every key.
func (t *tree) list(ctx context.Context, send sender, options []string, each func(*entry, *client.Reply) error) error {
	call := append([]string{"KPREFIX", t.prefix, "META", "LIMIT", fmt.Sprint(pageKeys)}, options...)
	for after, more := []string(nil), true; more; {
		replies, err := send(ctx, slices.Concat(call, after))
		if err != nil {
			return fmt.Errorf("cannot list the prefix %.200q: %w", t.prefix, err)
		}
		page := replies[0].Parts
		if len(page) != 2 {
			return remote.Malformed("KPREFIX")
		}
		for i := range page[1].Parts {
			reply := &page[1].Parts[i]
			key := reply.Field("key")
			if key == nil || reply.Field("timestamp") == nil {
				return remote.Malformed("KPREFIX")
			}
			if t.keys[key.Text] == nil {
				t.add(&entry{Key: key.Text, cost: keyCost + len(key.Text)})
			}
			if err := each(t.keys[key.Text], reply); err != nil {
				return err
			}
		}
		after, more = []string{"AFTER", page[0].Text}, !page[0].Nil()
	}
	return nil
}

// refresh lists the names under the prefix, and returns the entries whose comparison is outdated.
func (t *tree) refresh(ctx context.Context, send sender) (outdated []*entry, err error) {
	listed := make(map[*entry]op.Timestamp, len(t.keys))
	err = t.list(ctx, send, []string{"KEYSONLY"}, func(e *entry, reply *client.Reply) error {
		listed[e] = op.Timestamp(reply.Field("timestamp").Int)
		return nil
	})
	return filter(t.entries, func(e *entry) bool { return e.Type != kvfile.Sequence && e.compared != listed[e] }), err
}

// matchListing lists the prefix with its values, and marks the keys that equal the file as compared. That saves several
// commands for each of them. It leaves out expiring keys, whose time the listing does not state exactly.
func (im *importer) matchListing(ctx context.Context) error {
	err := im.tree.list(ctx, im.conn.Read, nil, func(e *entry, reply *client.Reply) error {
		s, err := parseStored(e.Key, 0, reply)
		if err != nil {
			return err
		}
		expires := reply.Field("ttl-ms").Int >= 0
		whole := s.value != nil && s.kind != kvfile.Stream
		if expires || s.leased || !whole {
			return nil
		}
		equal, err := im.equal(ctx, e, s)
		if equal {
			e.compared = s.written
		}
		return err
	})
	if remote.TooLarge(err) {
		_, err = im.tree.refresh(ctx, im.conn.Read)
	}
	return err
}

// replaceTree makes the prefix equal to the file in one transaction.
func (im *importer) replaceTree(ctx context.Context) error {
	t := im.tree
	return im.transact(ctx, transaction{
		inDoubt:      func() { noteDoubt(t.entries) },
		conflictsMax: longConflictsMax,
		plan: func(ctx context.Context, at op.Timestamp) (bool, error) {
			// After a conflict, this locks the busy keys before the listing reads them.
			if err := im.fetch(ctx, filter(t.entries, func(e *entry) bool { return e.busy })); err != nil {
				return false, err
			}
			outdated, err := t.refresh(ctx, im.conn.Send)
			if err != nil {
				return false, err
			}
			for _, e := range outdated {
				e.busy = true
			}
			writes := func(e *entry) bool { return e.outcome.writes() }
			outdated = append(outdated, filter(t.entries, func(e *entry) bool { return e.Type == kvfile.Sequence && writes(e) })...)
			if err := im.fetch(ctx, filter(t.entries, func(e *entry) bool { return writes(e) || e.busy })); err != nil {
				return false, err
			}
			if err := im.compare(ctx, at, outdated); err != nil {
				return false, err
			}
			return im.write(ctx, t.entries)
		},
	})
}
