package importer

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"kahuna/client"
)

// kind holds the commands for one type of value.
type kind struct {
	whole   []string // reads the value; the key goes after the first word
	write   string
	scan    string // reads a page by cursor; if empty, whole takes a range of indexes instead
	perItem int    // strings per element
}

var kinds = map[string]kind{
	"string": {whole: []string{"GET"}, write: "SET"},
	"hash":   {whole: []string{"HGETALL"}, write: "HSET", scan: "HSCAN", perItem: 2},
	"set":    {whole: []string{"SMEMBERS"}, write: "SADD", scan: "SSCAN", perItem: 1},
	"list":   {whole: []string{"LRANGE", "0", "-1"}, write: "RPUSH", perItem: 1},
	"zset":   {whole: []string{"ZRANGE", "0", "-1", "WITHSCORES"}, write: "ZADD", perItem: 2},
}

const (
	scanCount = "500"
	// A key that takes at most smallBytes at the source is read with one command, in a group.
	smallBytes = 32 << 10
	groupBytes = 512 << 10
	groupKeys  = 250
	// stringBytesMax is the largest value-bytes-max.
	stringBytesMax = 4 << 20
)

const (
	reasonGone     = "expired, deleted or replaced during the import"
	reasonTooLarge = "a value is larger than value-bytes-max"
)

// key is a key of the source.
type key struct {
	name     string
	kind     string
	expireAt int64 // Unix milliseconds; 0 means never
	bytes    int64 // memory at the source; 0 if unknown
	items    []string
}

// copier copies one database.
type copier struct {
	source, target *server
	report         *Report
	progress       func()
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
		kind, ttl, at, memory := replies[4*i], replies[4*i+1], replies[4*i+2], replies[4*i+3]
		k := &key{name: name, kind: kind.Text, bytes: memory.Int}
		switch {
		case kind.Err() != nil || ttl.Err() != nil:
			k.kind = "-" + errors.Join(kind.Err(), ttl.Err()).Error()
		case ttl.Int == -2 || at.Int == -2:
			k.kind = "none"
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
	_, ok := kinds[k.kind]
	switch {
	case k.kind == "none":
		c.report.skip(reasonGone, 1, k.name)
	case strings.HasPrefix(k.kind, "-"):
		c.refused("source", k.kind[1:], k)
	case !ok:
		c.report.skip(fmt.Sprintf("the type %s is not supported", k.kind), 1, k.name)
	}
	return ok
}

// reasonsMax limits the reasons in a report, because an error reply may quote a name.
const reasonsMax = 50

func (c *copier) refused(role, text string, k *key) {
	text, _, _ = strings.Cut(text, "\n")
	reason := fmt.Sprintf("the %s replied: %.200s", role, text)
	switch {
	case role == "source" && strings.HasPrefix(text, "WRONGTYPE"):
		reason = reasonGone
	case len(c.report.Skipped) >= reasonsMax && c.report.Skipped[reason] == nil:
		reason = "other errors"
	}
	c.report.skip(reason, 1, k.name)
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
		case k.kind == "string":
			err = c.copyString(ctx, k)
		default:
			err = c.copyPaged(ctx, k)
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
		c.report.skip(reasonTooLarge, 1, k.name)
		return nil
	}
	return c.copyWhole(ctx, []*key{k})
}

// copyWhole copies keys that are read with one command each.
func (c *copier) copyWhole(ctx context.Context, keys []*key) error {
	reads := make([][]string, len(keys))
	for i, k := range keys {
		reads[i] = slices.Insert(slices.Clone(kinds[k.kind].whole), 1, k.name)
	}
	replies, err := c.source.send(ctx, reads...)
	if err != nil {
		return err
	}
	var found []*key
	for i, k := range keys {
		if err := replies[i].Err(); err != nil {
			c.refused("source", err.Error(), k)
		} else if k.items = texts(replies[i]); len(k.items) == 0 {
			c.report.skip(reasonGone, 1, k.name)
		} else {
			found = append(found, k)
		}
	}
	err = c.writeWhole(ctx, found)
	for _, k := range keys {
		k.items = nil
	}
	return err
}

// writeWhole replaces keys in one transaction. If the target refuses a command, it writes each key
// by itself to find out which.
func (c *copier) writeWhole(ctx context.Context, keys []*key) error {
	var commands [][]string
	for _, k := range keys {
		commands = append(commands, k.writes(k.items, true)...)
	}
	if len(commands) == 0 {
		return nil
	}
	_, refusal, err := c.transact(ctx, commands)
	switch {
	case err != nil:
		return err
	case refusal == "":
		for _, k := range keys {
			c.copied(k, len(k.items))
		}
	case len(keys) == 1:
		c.refused("target", refusal, keys[0])
	default:
		for i := 0; i < len(keys) && err == nil; i++ {
			err = c.writeWhole(ctx, keys[i:i+1])
		}
	}
	return err
}

func (c *copier) copied(k *key, items int) {
	c.report.Copied[k.kind]++
	if per := kinds[k.kind].perItem; per > 0 {
		c.report.Elements += int64(items / per)
	}
}

// writes returns the commands that add items to the key. With replace, they first delete it. They
// always set the expiry time, so that an interrupted copy expires too.
func (k *key) writes(items []string, replace bool) (commands [][]string) {
	write := append([]string{kinds[k.kind].write, k.name}, items...)
	if k.kind == "string" {
		if k.expireAt > 0 {
			write = append(write, "PXAT", strconv.FormatInt(k.expireAt, 10))
		}
		return [][]string{write}
	}
	for i := 2; k.kind == "zset" && i+1 < len(write); i += 2 {
		write[i], write[i+1] = write[i+1], write[i] // ZADD takes the score first.
	}
	if replace {
		commands = append(commands, []string{"DEL", k.name})
	}
	commands = append(commands, write)
	if k.expireAt > 0 {
		commands = append(commands, []string{"PEXPIREAT", k.name, strconv.FormatInt(k.expireAt, 10)})
	}
	return commands
}

// transact runs commands in a MULTI on the target. refusal is the first error reply that concerns a
// key. A missing permission or the cluster port would refuse every key, so these are errors.
func (c *copier) transact(ctx context.Context, commands [][]string) (results []client.Reply, refusal string, err error) {
	replies, err := c.target.send(ctx, slices.Concat([][]string{{"MULTI"}}, commands, [][]string{{"EXEC"}})...)
	if err != nil {
		return nil, "", err
	}
	results = replies[len(replies)-1].Parts
	for _, r := range slices.Concat(replies, results) {
		var refused *client.ServerError
		switch {
		case !errors.As(r.Err(), &refused):
		case slices.Contains([]string{"NOAUTH", "NOPERM", "MOVED"}, refused.Prefix()):
			return nil, "", c.target.failed(refused)
		default:
			return nil, refused.Text, nil
		}
	}
	return results, "", nil
}
