package importer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"kahuna/client"
)

const (
	scanCountMax = 500
	// A collection that takes at most smallBytes at the source is read with one command.
	smallBytes = 32 << 10
	// Whole keys are written in batches, which end at one of these limits.
	batchBytes = 512 << 10
	batchKeys  = 250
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
	estimate int64     // memory at the source, extrapolated from five elements; 0 if unknown
	refusal  string    // the error reply that left the fields above unknown, or ""
	// replyBytes is an upper bound of the reply to dataType.read. It is 0 for a collection that must be
	// read in pages.
	replyBytes int64
}

// Replies to TYPE.
const (
	typeNone   = "none" // The key does not exist.
	typeString = "string"
)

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
	// batch has the values that were read and not yet written, and batchBytes is their size.
	batch      []value
	batchBytes int64
}

func (c *copier) run(ctx context.Context) error {
	for cursor, count := cursorFirst, 1; ; {
		page, err := c.source.do(ctx, "SCAN", cursor, "COUNT", strconv.Itoa(count))
		if err != nil {
			return err
		}
		var names client.Reply
		if cursor, names, err = scanPage(page); err != nil {
			return err
		}
		if err := c.copyKeys(ctx, texts(names)); err != nil || cursor == cursorFirst {
			return err
		}
		count = nextCount(max(count, len(names.Parts)), replySize(names), c.source.replyBytes(), scanCountMax)
	}
}

func scanPage(r client.Reply) (cursor string, items client.Reply, err error) {
	if len(r.Parts) != 2 {
		return "", items, errors.New("source: the reply to a scan has no cursor; check that the URL names a Redis server")
	}
	return r.Parts[0].Text, r.Parts[1], nil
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

// describe returns the type, expiry time and estimated size of keys.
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
		k := &key{name: name, typeName: typeName.Text, dataType: dataTypes[typeName.Text], estimate: memory.Int}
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
	switch {
	case e.role == "source" && strings.HasPrefix(e.text, "WRONGTYPE"):
		c.report.skip(reasonReplaced, k.name)
	case e.role == "source" && strings.HasPrefix(e.text, "ERR no such key"):
		c.report.skip(reasonGone, k.name)
	default:
		c.report.fail(fmt.Sprintf("the %s replied: %.200s", e.role, e.text), 1, k.name)
	}
}

// measure sets replyBytes for the strings and the small collections among keys.
//
// An estimate can miss large elements, so measure asks for the memory of all elements. It does so only
// if the estimate is small, which shows that there are too few elements to block the source.
func (c *copier) measure(ctx context.Context, keys []*key) error {
	var measured []*key
	var commands [][]string
	for _, k := range keys {
		switch {
		case k.typeName == typeString:
			commands = append(commands, []string{"STRLEN", k.name})
		case k.estimate > 0 && k.estimate <= smallBytes:
			commands = append(commands, []string{"MEMORY", "USAGE", k.name, "SAMPLES", "0"})
		default:
			continue
		}
		measured = append(measured, k)
	}
	replies, err := c.source.send(ctx, commands...)
	if err != nil {
		return err
	}
	for i, k := range measured {
		size := replies[i].Int
		switch {
		case k.typeName == typeString && replies[i].Err() != nil:
			k.replyBytes = cmp.Or(k.estimate, stringBytesMax)
		case k.typeName == typeString:
			k.replyBytes = size
		case size <= smallBytes:
			k.replyBytes = size * k.dataType.expansion
		}
	}
	return nil
}

func (c *copier) copyKeys(ctx context.Context, names []string) error {
	keys, err := c.describe(ctx, names...)
	if err != nil {
		return err
	}
	keys = slices.DeleteFunc(keys, func(k *key) bool { return !c.supported(k) })
	if err := c.measure(ctx, keys); err != nil {
		return err
	}
	var whole, paged []*key
	for _, k := range keys {
		switch {
		case k.typeName == typeString && k.replyBytes > stringBytesMax:
			c.report.skip(reasonTooLarge, k.name)
		case k.typeName == typeString || k.replyBytes > 0:
			whole = append(whole, k)
		default:
			paged = append(paged, k)
		}
	}
	if err := c.copyWhole(ctx, whole); err != nil {
		return err
	}
	for _, k := range paged {
		if err := c.copyPaged(ctx, k); err != nil {
			return err
		}
		c.progress()
	}
	return nil
}

// copyWhole copies keys that are read with one command each.
func (c *copier) copyWhole(ctx context.Context, keys []*key) error {
	for len(keys) > 0 {
		reads := c.fittingReads(keys)
		replies, err := c.source.send(ctx, reads...)
		if err != nil {
			return err
		}
		for i, reply := range replies {
			if err := c.enqueue(ctx, keys[i], reply); err != nil {
				return err
			}
		}
		keys = keys[len(reads):]
	}
	return c.flush(ctx)
}

// fittingReads returns the commands that read the first keys: as many as may be in flight, and at least one.
func (c *copier) fittingReads(keys []*key) (reads [][]string) {
	room := c.source.replyBytes()
	for _, k := range keys {
		room -= k.replyBytes + framingBytes
		if room < 0 && len(reads) > 0 {
			break
		}
		reads = append(reads, k.dataType.readCommand(k.name))
	}
	return reads
}

// enqueue adds a key to the batch, after it has written a full one.
func (c *copier) enqueue(ctx context.Context, k *key, whole client.Reply) error {
	if whole.Err() != nil {
		c.refused(k, &refusedError{"source", whole.Text})
		return nil
	}
	v := k.dataType.valueOf(k, whole)
	if len(v.commands) == 0 {
		c.report.skip(reasonGone, k.name)
		return nil
	}
	size := replySize(whole)
	if len(c.batch) == batchKeys || c.batchBytes+size > batchBytes {
		if err := c.flush(ctx); err != nil {
			return err
		}
	}
	c.batch = append(c.batch, v)
	c.batchBytes += size
	return nil
}

// flush writes the batch.
func (c *copier) flush(ctx context.Context) error {
	if len(c.batch) == 0 {
		return nil
	}
	err := c.writeWhole(ctx, c.batch)
	c.batch, c.batchBytes = nil, 0
	c.progress()
	return err
}

// writeWhole replaces keys in one transaction. If the target refuses a command, it writes each key
// by itself to find out which.
func (c *copier) writeWhole(ctx context.Context, values []value) error {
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
