package importer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"kahuna/client"
)

const (
	scanCount = "500"
	// A key that takes at most smallBytes at the source is read with one command, in a group.
	smallBytes = 32 << 10
	groupBytes = 512 << 10
	groupKeys  = 250
	// nameBytesMax and stringBytesMax are the largest name-bytes-max and value-bytes-max.
	nameBytesMax   = 8 << 10
	stringBytesMax = 4 << 20
)

// key is a key of the source.
type key struct {
	name     string
	typeName string    // the reply to TYPE
	dataType *dataType // nil if the type is not supported
	expireAt int64     // Unix milliseconds; 0 means never
	bytes    int64     // memory at the source; 0 if unknown
	refusal  string    // the error reply that left the fields above unknown, or ""
}

// typeNone is the type of a key that does not exist.
const typeNone = "none"

// value is a whole key, ready to be written.
type value struct {
	*key
	commands [][]string // they replace the key at the target; none if it has gone at the source
	items    int
	sample   []string // the first items
}

// refusedError is an error reply that concerns one key.
type refusedError struct{ role, text string }

func (e *refusedError) Error() string { return e.role + ": " + e.text }

// copier copies one database.
type copier struct {
	source   *source
	target   *target
	report   *Report
	progress func()
}

func (c *copier) run(ctx context.Context) error {
	for cursor := "0"; ; {
		page, err := c.source.do(ctx, "SCAN", cursor, "COUNT", scanCount)
		if err != nil {
			return err
		}
		var names []string
		if cursor, names, err = scanPage(page); err != nil {
			return err
		}
		if err := c.copyKeys(ctx, names); err != nil || cursor == "0" {
			return err
		}
	}
}

func scanPage(r client.Reply) (cursor string, items []string, err error) {
	if len(r.Parts) != 2 {
		return "", nil, errors.New("source: the reply to a scan has no cursor; check that the URL names a Redis server")
	}
	return r.Parts[0].Text, texts(r.Parts[1]), nil
}

// texts returns the strings of an array or a single string.
func texts(r client.Reply) (all []string) {
	if r.Kind == '$' {
		return []string{r.Text}
	}
	for _, part := range r.Parts {
		all = append(all, part.Text)
	}
	return all
}

// describe returns the type, expiry time and size of keys.
func (c *copier) describe(ctx context.Context, names ...string) ([]*key, error) {
	var commands [][]string
	for _, name := range names {
		commands = append(commands, []string{"TYPE", name}, []string{"PTTL", name}, []string{"PEXPIRETIME", name}, []string{"MEMORY", "USAGE", name})
	}
	replies, err := c.source.send(ctx, commands...)
	if err != nil {
		return nil, err
	}
	keys, now := make([]*key, len(names)), time.Now().UnixMilli()
	for i, name := range names {
		typeName, ttl, at, memory := replies[4*i], replies[4*i+1], replies[4*i+2], replies[4*i+3]
		k := &key{name: name, typeName: typeName.Text, dataType: dataTypes[typeName.Text], bytes: memory.Int}
		switch refused := cmp.Or(typeName.Err(), ttl.Err()); {
		case refused != nil:
			k.refusal = refused.Error()
		case ttl.Int == -2 || at.Int == -2:
			k.typeName = typeNone
		case at.Err() == nil:
			k.expireAt = max(at.Int, 0)
		case ttl.Int >= 0: // Redis before version 7 has no PEXPIRETIME.
			k.expireAt = now + ttl.Int
		}
		keys[i] = k
	}
	return keys, nil
}

// supported reports whether a key can be copied, and otherwise counts it as skipped.
func (c *copier) supported(k *key) bool {
	switch {
	case k.refusal != "":
		c.refused(k, &refusedError{"source", k.refusal})
	case k.typeName == typeNone:
		c.report.skip(reasonGone, k.name)
	case k.dataType == nil:
		c.report.skip(fmt.Sprintf("the type %.50s is not supported", k.typeName), k.name)
	case k.name == "" || len(k.name) > nameBytesMax:
		c.report.skip(reasonName, k.name)
	default:
		return true
	}
	return false
}

// refused counts a key that was not copied because of an error reply.
func (c *copier) refused(k *key, e *refusedError) {
	if e.role == "source" && (strings.HasPrefix(e.text, "WRONGTYPE") || strings.HasPrefix(e.text, "ERR no such key")) {
		c.report.skip(reasonGone, k.name)
		return
	}
	c.report.fail(fmt.Sprintf("the %s replied: %.200s", e.role, e.text), 1, k.name)
}

func (c *copier) copyKeys(ctx context.Context, names []string) error {
	if len(names) == 0 {
		return nil
	}
	keys, err := c.describe(ctx, names...)
	var group []*key
	size := int64(0)
	for i := 0; i < len(keys) && err == nil; i++ {
		k := keys[i]
		switch {
		case !c.supported(k):
		case k.bytes > 0 && k.bytes <= smallBytes:
			group, size = append(group, k), size+k.bytes
		default:
			err = k.dataType.copyAlone(c, ctx, k)
		}
		if err == nil && len(group) > 0 && (size >= groupBytes || len(group) == groupKeys || i == len(keys)-1) {
			err = c.copyWhole(ctx, group)
			group, size = nil, 0
		}
		c.progress()
	}
	return err
}

// copyString copies a string of unknown or large size.
func (c *copier) copyString(ctx context.Context, k *key) error {
	replies, err := c.source.send(ctx, []string{"STRLEN", k.name})
	if err != nil {
		return err
	}
	if replies[0].Int > stringBytesMax {
		c.report.skip(reasonTooLarge, k.name)
		return nil
	}
	return c.copyWhole(ctx, []*key{k})
}

// copyWhole copies keys that are read with one command each.
func (c *copier) copyWhole(ctx context.Context, keys []*key) error {
	reads := make([][]string, len(keys))
	for i, k := range keys {
		reads[i] = k.dataType.readCommand(k.name)
	}
	replies, err := c.source.send(ctx, reads...)
	if err != nil {
		return err
	}
	var found []value
	for i, k := range keys {
		if replies[i].Err() != nil {
			c.refused(k, &refusedError{"source", replies[i].Text})
			continue
		}
		v := k.dataType.valueOf(k, replies[i])
		if len(v.commands) == 0 {
			c.report.skip(reasonGone, k.name)
			continue
		}
		found = append(found, v)
	}
	return c.writeWhole(ctx, found)
}

// writeWhole replaces keys in one transaction. If the target refuses a command, it writes each key
// by itself to find out which.
func (c *copier) writeWhole(ctx context.Context, values []value) error {
	if len(values) == 0 {
		return nil
	}
	var commands [][]string
	for _, v := range values {
		commands = append(commands, v.commands...)
	}
	_, err := c.target.transact(ctx, commands...)
	refused, isRefused := errors.AsType[*refusedError](err)
	switch {
	case err == nil:
		for _, v := range values {
			c.copied(v.key, v.items, v.sample)
		}
	case !isRefused:
		return err
	case len(values) == 1:
		c.refused(values[0].key, refused)
	default:
		for one := range slices.Chunk(values, 1) {
			if err := c.writeWhole(ctx, one); err != nil {
				return err
			}
		}
	}
	return nil
}

// copied counts a key with a number of items, of which sample holds the first.
func (c *copier) copied(k *key, items int, sample []string) {
	c.report.Copied[k.typeName]++
	if k.dataType.perElement > 0 {
		c.report.Elements += int64(items / k.dataType.perElement)
	}
	if k.dataType.warning == nil {
		return
	}
	if warning := k.dataType.warning(sample); warning != "" {
		c.report.warn(warning, 1, k.name)
	}
}
