package coordination

import (
	"bytes"
	"context"
	"encoding/hex"
	"maps"
	"slices"

	"kahuna/commands/command"
	"kahuna/internal/base/codec"
	"kahuna/internal/op"
)

// usagePasses are the rows that belong to keys. KUSAGE reads each kind over all slots in turn.
var usagePasses = []struct {
	space op.Space
	old   bool
}{{op.SpaceKey, false}, {op.SpacePage, false}, {op.SpaceKey, true}, {op.SpacePage, true}}

// usageScan is one call of KUSAGE. Its pass, From and Suffix make up the cursor.
type usageScan struct {
	op.Usage
	pass       int
	separators []byte
}

type folderUsage struct{ keys, live, history int64 }

func parseKUsage(p *command.Parser) command.Request {
	s := usageScan{separators: []byte("/:")}
	s.Prefix = p.Prefix()
	for p.More() {
		switch {
		case p.Is("SEPARATORS"):
			s.separators = p.Lookup()
		case p.Is("AFTER"):
			if !s.decodeCursor(p.Next()) {
				p.Fail(command.ErrCursor)
			}
		default:
			p.Fail(command.ErrSyntax)
		}
	}
	return command.Request{Run: s.run}
}

func (s *usageScan) decodeCursor(text []byte) bool {
	cursor, err := hex.AppendDecode(nil, text)
	d := codec.NewDecoder(cursor)
	s.pass = int(d.UintMax(uint64(len(usagePasses) - 1)))
	s.From = op.Position{Slot: uint16(d.UintMax(op.Slots - 1)), Name: d.Bytes()}
	s.Suffix = d.Bytes()
	return err == nil && d.End() == nil && (len(s.From.Name) > 0 || len(s.Suffix) == 0)
}

// cursor returns nil after the last pass.
func (s *usageScan) cursor() any {
	b := codec.AppendUint(nil, uint64(s.pass), uint64(s.From.Slot))
	b = codec.AppendBytes(codec.AppendBytes(b, s.From.Name), s.Suffix)
	return command.OrNil(hex.EncodeToString(b), s.pass < len(usagePasses))
}

// run reads a page. It reads further ones while the cursor would contain a name that the user may not read.
func (s usageScan) run(ctx context.Context, c *command.Call) (err error) {
	s.Now, err = c.Backend.Timestamps(ctx, 1)
	folders := map[string]folderUsage{}
	for hidden := true; hidden && err == nil; {
		held := c.Memory.Held()
		err = s.readPage(ctx, c, folders)
		c.Memory.ReleaseTo(held)
		hidden = len(s.From.Name) > 0 && !c.Host.User().MayRead(op.ClientName(s.From.Name))
	}
	return c.ReplyUnless(command.Array{s.cursor(), command.ArrayOf(slices.Sorted(maps.Keys(folders)), func(name string) any {
		return command.Array{name, folders[name].keys, folders[name].live, folders[name].history}
	})}, err)
}

func (s *usageScan) readPage(ctx context.Context, c *command.Call, folders map[string]folderUsage) error {
	s.Space, s.Old = usagePasses[s.pass].space, usagePasses[s.pass].old
	page, err := c.One(ctx, new(s.Usage))
	if err != nil {
		return err
	}
	prefixBytes := len(op.ClientName(s.Prefix))
	for _, item := range c.Readable(page.Items) {
		name := op.ClientName(item.Key)
		name = name[:prefixBytes+bytes.IndexAny(name[prefixBytes:], string(s.separators))+1]
		sum := folders[string(name)]
		switch {
		case item.Deleted:
			sum.history += int64(item.Rev)
		case item.Rev > 0 && s.Space == op.SpaceKey:
			sum.keys++
			fallthrough
		default:
			sum.live += int64(item.Rev)
		}
		folders[string(name)] = sum
	}
	s.From, s.Suffix = op.Position{}, page.Value
	if page.Next == nil {
		s.pass++
	} else {
		s.From = *page.Next
	}
	return nil
}
