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
			command.Write(w, command.OrNil(e.Member, e.Member != nil))
		}
	})
}

// compute returns the elements of the reply. A missing value of GET has a nil Member.
func (s *sorting) compute(ctx context.Context, w *workspace) (elements []op.Scored, err error) {
	if err := s.authorizePatterns(w.call.Host.User()); err != nil {
		return nil, err
	}
	in, err := openSortInput(ctx, w, s.key)
	if err != nil {
		return nil, err
	}
	from := int(min(max(s.offset, 0), int64(in.length)))
	to := in.length
	if s.count >= 0 {
		to = from + int(min(s.count, int64(in.length-from)))
	}
	if s.unsorted {
		elements, err = s.slice(ctx, w, in, from, to)
	} else {
		elements, err = s.sort(ctx, w, in, from, to)
	}
	if err == nil && len(s.gets) > 0 {
		elements, err = s.get(ctx, w, elements)
	}
	if err != nil {
		return nil, err
	}
	return elements, w.charge(ctx)
}

// get returns the values of the GET patterns for each element.
func (s *sorting) get(ctx context.Context, w *workspace, elements []op.Scored) ([]op.Scored, error) {
	w.bytes += len(elements) * len(s.gets) * scoredBytes
	if err := w.charge(ctx); err != nil {
		return nil, err
	}
	result := make([]op.Scored, len(elements)*len(s.gets))
	for k, pattern := range s.gets {
		at := k
		for chunk := range slices.Chunk(elements, chunkElementsMax) {
			values, err := s.lookUp(ctx, w.call, pattern, chunk)
			for _, value := range values {
				result[at].Member = value
				w.bytes += len(value)
				at += len(s.gets)
			}
			if err = cmp.Or(err, w.charge(ctx)); err != nil {
				return nil, err
			}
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
	if user.Allows(&acl.Request{Command: s.row.ACL.Number, Keys: []acl.Key{{Need: acl.Read, Span: true}}}) {
		return nil
	}
	return resp.Error("ERR " + option + " option of SORT denied due to insufficient ACL permissions.")
}

// slice returns the elements at the positions in [from, to) of an unsorted result.
func (s *sorting) slice(ctx context.Context, w *workspace, in *sortInput, from, to int) (elements []op.Scored, err error) {
	reverse := s.descending && (in.typ != op.TypeSet || s.to != nil)
	if reverse {
		from, to = in.length-to, in.length-from
	}
	err = in.each(ctx, w, from, to, func(chunk []op.Scored) error {
		for _, e := range chunk {
			elements = append(elements, w.keep(e))
		}
		return nil
	})
	if reverse {
		slices.Reverse(elements)
	}
	return elements, err
}

// weighted is an element with the weight by which it is sorted: its Score, or text with ALPHA and BY.
type weighted struct {
	op.Scored
	text []byte
}

// bytes returns the memory of the element while it is sorted and then in the result.
func (e *weighted) bytes() int { return 3*scoredBytes + len(e.Member) + len(e.text) }

func (s *sorting) compare(a, b weighted) int {
	if s.descending {
		a, b = b, a
	}
	return cmp.Or(cmp.Compare(a.Score, b.Score), bytes.Compare(a.text, b.text), bytes.Compare(a.Member, b.Member))
}

// sort returns the elements at the positions in [from, to) of the sorted result. It keeps at most twice
// as many candidates as there are positions below to.
func (s *sorting) sort(ctx context.Context, w *workspace, in *sortInput, from, to int) ([]op.Scored, error) {
	var first []weighted
	pruned := false
	prune := func() {
		slices.SortFunc(first, s.compare)
		for i := to; i < len(first); i++ {
			w.bytes -= first[i].bytes()
		}
		first, pruned = slices.Delete(first, min(to, len(first)), len(first)), true
	}
	err := in.each(ctx, w, 0, in.length, func(chunk []op.Scored) error {
		all, err := s.weigh(ctx, w.call, chunk)
		for _, e := range all {
			if to == 0 || pruned && s.compare(e, first[to-1]) >= 0 {
				continue
			}
			e.Member = bytes.Clone(e.Member)
			w.bytes += e.bytes()
			first = append(first, e)
			if len(first) == 2*to {
				prune()
			}
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	prune()
	elements := make([]op.Scored, 0, to-from)
	for _, e := range first[min(from, len(first)):] {
		elements = append(elements, e.Scored)
	}
	return elements, nil
}

// weigh returns the elements with their weights.
func (s *sorting) weigh(ctx context.Context, c *command.Call, elements []op.Scored) ([]weighted, error) {
	pattern := s.by
	if pattern == nil {
		pattern = []byte("#")
	}
	weights, err := s.lookUp(ctx, c, pattern, elements)
	if err != nil {
		return nil, err
	}
	all := make([]weighted, len(elements))
	for i, weight := range weights {
		all[i].Member = elements[i].Member
		switch {
		case s.alpha && s.by != nil:
			all[i].text = weight
		case !s.alpha && len(weight) > 0:
			score, ok := parseScore(bytes.TrimLeft(weight, " \t\n\v\f\r"))
			if !ok {
				return nil, resp.Error("ERR One or more scores can't be converted into double")
			}
			all[i].Score = score
		}
	}
	return all, nil
}

// lookUp returns the value that a BY or GET pattern gives for each element, or nil if there is none.
// The element replaces the first asterisk, and a suffix "->field" selects a field of a hash.
func (s *sorting) lookUp(ctx context.Context, c *command.Call, pattern []byte, elements []op.Scored) ([][]byte, error) {
	values := make([][]byte, len(elements))
	if string(pattern) == "#" {
		for i := range elements {
			values[i] = elements[i].Member
		}
		return values, nil
	}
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
		if n := len(before) + len(element.Member) + len(suffix); n > 0 && n <= limits.NameBytes {
			key = s.db.Qualify(slices.Concat(before, element.Member, suffix))
		}
		ops[i] = &op.Get{Key: key}
		if len(field) > 0 {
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
