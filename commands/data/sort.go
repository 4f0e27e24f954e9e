package data

import (
	"bytes"
	"cmp"
	"context"
	"slices"

	"kahuna/commands/command"
	"kahuna/internal/op"
	"kahuna/internal/redis/acl"
	"kahuna/internal/redis/resp"
)

func sortRows() []command.Row {
	const syntax = "key [BY pattern] [LIMIT offset count] [GET pattern [GET pattern ...]] [ASC | DESC] [ALPHA]"
	const categories, complexity = "set sortedset list", "O(N log N) where N is the size of the collection"
	return command.Grouped("generic", categories, slices.Concat(
		command.Keyed(1, 1, 1, "RO access;OW update",
			command.Row{Name: "sort", Arity: -2, Flags: "write denyoom movablekeys dangerous", Syntax: syntax + " [STORE destination]",
				Since: "1.0.0", Complexity: complexity, Parse: parseSort, OptionKey: sortDestination,
				Summary: "Return the elements of a list, set or sorted set in numeric or byte order, or store them as a list."}),
		command.Keyed(1, 1, 1, "RO access",
			command.Row{Name: "sort_ro", Arity: -2, Flags: "readonly movablekeys dangerous", Syntax: syntax,
				Since: "7.0.0", Complexity: complexity, Parse: parseSort, Summary: "Like SORT, without STORE."})))
}

// sortDestination returns the index of the key that SORT stores to, or 0.
func sortDestination(args [][]byte) (at int) {
	for i := 2; i < len(args)-1; i++ {
		switch {
		case command.EqualFold(args[i], "LIMIT"):
			i += 2
		case command.EqualFold(args[i], "BY"), command.EqualFold(args[i], "GET"):
			i++
		case command.EqualFold(args[i], "STORE"):
			i++
			at = i
		}
	}
	return at
}

// sorting is a parsed SORT.
type sorting struct {
	row           *command.Row
	db            op.DB
	key, to       []byte
	by            []byte // nil means by the elements themselves
	unsorted      bool
	gets          [][]byte
	offset, count int64
	descending    bool
	alpha         bool
}

func parseSort(p *command.Parser) command.Request {
	s := &sorting{row: p.Row, db: p.DB, key: p.Lookup(), count: -1}
	for p.More() {
		switch {
		case p.Is("ASC"):
			s.descending = false
		case p.Is("DESC"):
			s.descending = true
		case p.Is("ALPHA"):
			s.alpha = true
		case len(p.Args) > 2 && p.Is("LIMIT"):
			s.offset, s.count = p.Int(), p.Int()
		case p.Row.OptionKey != nil && p.Is("STORE"):
			s.to = p.Name()
		case p.Is("BY"):
			s.by = p.Pattern()
			s.unsorted = s.unsorted || !bytes.Contains(s.by, []byte("*"))
		case p.Is("GET"):
			s.gets = append(s.gets, p.Pattern())
		default:
			p.Fail(command.ErrSyntax)
		}
	}
	if s.to != nil {
		return storeRequest(p, s.to, op.TypeList, s.compute)
	}
	return computeRequest(s.compute, func(w *resp.Writer, elements []op.Scored) {
		w.Array(len(elements))
		for _, e := range elements {
			if e.Member == nil {
				w.Null()
			} else {
				w.Bulk(e.Member)
			}
		}
	})
}

// compute returns the elements of the reply. A missing value of GET has a nil Member.
func (s *sorting) compute(ctx context.Context, c *command.Call) ([]op.Scored, error) {
	if err := s.authorizePatterns(c.Host.User()); err != nil {
		return nil, err
	}
	elements, typ, err := s.read(ctx, c)
	switch {
	case err != nil:
		return nil, err
	case !s.unsorted:
		if elements, err = s.sort(ctx, c, elements); err != nil {
			return nil, err
		}
	case s.descending && (typ != op.TypeSet || s.to != nil):
		slices.Reverse(elements)
	}
	elements = elements[min(max(s.offset, 0), int64(len(elements))):]
	if s.count >= 0 {
		elements = elements[:min(s.count, int64(len(elements)))]
	}
	if len(s.gets) == 0 {
		return unscored(elements), nil
	}
	size := len(elements) * len(s.gets) * memberBytes
	if err := c.GrowReply(ctx, size); err != nil {
		return nil, err
	}
	result := make([]op.Scored, len(elements)*len(s.gets))
	for k, pattern := range s.gets {
		values, err := s.lookUp(ctx, c, pattern, elements)
		for i, value := range values {
			result[i*len(s.gets)+k].Member = value
			size += len(value)
		}
		if err = cmp.Or(err, c.GrowReply(ctx, size)); err != nil {
			return nil, err
		}
	}
	return result, nil
}

// authorizePatterns requires, as Redis does, that a user of BY or GET may read all keys.
func (s *sorting) authorizePatterns(user *acl.User) error {
	option := "GET"
	if s.by != nil && !s.unsorted {
		option = "BY"
	} else if len(s.gets) == 0 {
		return nil
	}
	if user != nil {
		all := acl.Request{Command: s.row.ACL.Number, Keys: []acl.Key{{Need: acl.Read, Span: true}}}
		if why, _ := user.Check(&all); why == acl.Allowed {
			return nil
		}
	}
	return resp.Error("ERR " + option + " option of SORT denied due to insufficient ACL permissions.")
}

// read returns the elements of the key in their own order.
func (s *sorting) read(ctx context.Context, c *command.Call) (elements [][]byte, typ op.Type, err error) {
	res, err := c.One(ctx, &op.GetRaw{Key: s.key})
	if err != nil || !res.Found {
		return nil, 0, err
	}
	var read op.Op = &op.ListRange{Key: s.key, Stop: -1}
	switch typ = res.Key().Type; typ {
	case op.TypeSet:
		read = &op.SetMembers{Key: s.key}
	case op.TypeSortedSet:
		read = &op.SortedRange{Key: s.key, Range: op.Range{Max: op.Bound{Rank: -1}}}
	}
	if res, err = c.One(ctx, read); err != nil {
		return nil, 0, err
	}
	if err := c.GrowReply(ctx, len(res.Value)+int(res.Collection().Len)*memberBytes); err != nil {
		return nil, 0, err
	}
	if elements, err = elementsOf(res); typ == op.TypeSortedSet {
		for i := range len(elements) / 2 {
			elements[i] = elements[2*i]
		}
		elements = elements[:len(elements)/2]
	}
	return elements, typ, err
}

func (s *sorting) sort(ctx context.Context, c *command.Call, elements [][]byte) (_ [][]byte, err error) {
	weights := elements
	if s.by != nil {
		if weights, err = s.lookUp(ctx, c, s.by, elements); err != nil {
			return nil, err
		}
	}
	type weighted struct {
		element, text []byte
		number        float64
	}
	all := make([]weighted, len(elements))
	for i, weight := range weights {
		if all[i].element = elements[i]; s.alpha {
			all[i].text = weight
		} else if len(weight) > 0 {
			var ok bool
			if all[i].number, ok = parseScore(bytes.TrimLeft(weight, " \t\n\v\f\r")); !ok {
				return nil, resp.Error("ERR One or more scores can't be converted into double")
			}
		}
	}
	slices.SortFunc(all, func(a, b weighted) int {
		return cmp.Or(cmp.Compare(a.number, b.number), bytes.Compare(a.text, b.text), bytes.Compare(a.element, b.element))
	})
	if s.descending {
		slices.Reverse(all)
	}
	for i := range all {
		elements[i] = all[i].element
	}
	return elements, nil
}

// lookUp returns the value that a BY or GET pattern gives for each element, or nil if there is none.
// The element replaces the first asterisk, and a suffix "->field" selects a field of a hash.
func (s *sorting) lookUp(ctx context.Context, c *command.Call, pattern []byte, elements [][]byte) ([][]byte, error) {
	if string(pattern) == "#" {
		return elements, nil
	}
	values := make([][]byte, len(elements))
	before, after, found := bytes.Cut(pattern, []byte("*"))
	if !found {
		return values, nil
	}
	suffix, field, _ := bytes.Cut(after, []byte("->"))
	if len(field) == 0 {
		suffix = after
	}
	ops, limits := make([]op.Op, len(elements)), &c.Limits
	for i, element := range elements {
		var key []byte // the empty name does not exist
		if n := len(before) + len(element) + len(suffix); n > 0 && n <= limits.NameBytes {
			key = s.db.Qualify(slices.Concat(before, element, suffix))
		}
		if ops[i] = (&op.Get{Key: key}); len(field) > 0 {
			ops[i] = &op.HashGet{Key: key, Fields: [][]byte{field}, MaxBytes: uint64(limits.ValueBytes)}
		}
	}
	out, err := c.Gather(ctx, ops, func(ops []op.Op, out []op.Outcome) error {
		for i := range out {
			if out[i].Status == op.WrongType {
				out[i].Result = op.Result{}
			}
		}
		return limits.FirstError(ops, out)
	})
	for i := range out {
		value, found := out[i].Value, out[i].Found
		if found && len(field) > 0 {
			value, found = out[i].Items[0].Value, !out[i].Items[0].Deleted
		}
		if found {
			values[i] = append([]byte{}, value...)
		}
	}
	return values, err
}
