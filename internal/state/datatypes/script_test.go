package datatypes

import (
	"fmt"
	"math"
	"strconv"
	"strings"
	"testing"

	"kahuna/internal/op"
	"kahuna/internal/state/collection"
	"kahuna/internal/state/hashes"
	"kahuna/mvcc"
	"kahuna/mvcc/viewtest"
)

// TestScripts shows every result with the collection as it is afterwards. The key's first letter
// gives the type: h, l, s or z.
func TestScripts(t *testing.T) {
	viewtest.Script{Run: func(v *viewtest.View, words []string) (string, error) {
		res := exec(t, v, words...)
		text := show(res, words[1])
		if res.Done {
			text += " -> " + contents(t, v, words[1])
		}
		return text, nil
	}, Show: func(op.Name, []byte) string { return "live" }}.Files(t, "testdata")
}

func exec(t *testing.T, v *viewtest.View, words ...string) op.Result {
	t.Helper()
	return viewtest.Exec(t, v, parse(viewtest.NewArgs(words)), func(v mvcc.View, o op.Op) (op.Result, bool, error) {
		if res, handled, err := Run(v, o); handled {
			return res, true, err
		}
		return hashes.Run(v, o)
	})
}

var types = map[byte]op.Type{'h': op.TypeHash, 'l': op.TypeList, 's': op.TypeSet, 'z': op.TypeSortedSet}

// parse parses one command of a script. The words after the command and its key are the fields of
// the operation, in the order of the cases below.
func parse(a *viewtest.Args) op.Op {
	defer a.End()
	command, key := a.Word(), a.Bytes()
	typ := types[key[0]]
	switch command {
	case "push":
		return &op.ListPush{Key: key, Left: a.Is("left"), IfExists: a.Is("xx"), Elements: rest(a)}
	case "pop":
		return &op.ListPop{Key: key, Left: a.Is("left"), Count: a.Int()}
	case "lset":
		return &op.ListSet{Key: key, Index: a.Int(), Element: a.Bytes()}
	case "insert":
		return &op.ListInsert{Key: key, After: a.Is("after"), Pivot: a.Bytes(), Element: a.Bytes()}
	case "lrem":
		return &op.ListRemove{Key: key, Count: a.Int(), Element: a.Bytes()}
	case "trim":
		return &op.ListTrim{Key: key, Start: a.Int(), Stop: a.Int()}
	case "lrange":
		return &op.ListRange{Key: key, Start: a.Int(), Stop: a.Int()}
	case "find":
		return &op.ListFind{Key: key, Element: a.Bytes(), Rank: a.Int(), Count: a.Int(), MaxLen: a.Int()}
	case "sadd":
		return &op.SetAdd{Key: key, Members: rest(a)}
	case "srem":
		return &op.SetRemove{Key: key, Members: rest(a)}
	case "spop":
		return &op.SetPop{Key: key, Count: a.Int(), Seed: uint64(a.Int())}
	case "has":
		return &op.SetHas{Key: key, Members: rest(a)}
	case "members":
		return &op.SetMembers{Key: key, Limit: a.Int()}
	case "zadd":
		return &op.SortedAdd{Key: key, IfMissing: a.Is("nx"), IfExists: a.Is("xx"), IfGreater: a.Is("gt"), IfLess: a.Is("lt"),
			Increment: a.Is("incr"), Members: scored(a)}
	case "zrem":
		return &op.SortedRemove{Key: key, Members: rest(a)}
	case "zremrange":
		return &op.SortedRemoveRange{Key: key, Range: parseRange(a)}
	case "zpop":
		return &op.SortedPop{Key: key, Highest: a.Is("max"), Count: a.Int()}
	case "zrange":
		return &op.SortedRange{Key: key, CountOnly: a.Is("count"), Range: parseRange(a)}
	case "scores":
		return &op.SortedScores{Key: key, Members: rest(a)}
	case "rank":
		return &op.SortedRank{Key: key, Reverse: a.Is("rev"), Member: a.Bytes()}
	case "len":
		return &op.Length{Key: key, Type: typ}
	case "sample":
		return &op.Sample{Key: key, Type: typ, Repeat: a.Is("repeat"), Count: a.Int(), Seed: uint64(a.Int())}
	case "scan":
		return &op.ScanElements{Key: key, Type: typ, From: a.Bytes(), Count: a.Int()}
	case "store":
		return &op.Store{Key: key, Type: types[a.Word()[0]], Elements: scored(a)}
	case "hset":
		return &op.HashSet{Key: key, Fields: []op.Field{{Name: a.Bytes(), Value: a.Bytes()}}, MaxBytes: collection.BytesMax}
	}
	panic("no command " + command)
}

func rest(a *viewtest.Args) (words [][]byte) {
	for a.More() {
		words = append(words, a.Bytes())
	}
	return words
}

// scored parses members of the form NAME or NAME=SCORE.
func scored(a *viewtest.Args) (members []op.Scored) {
	for a.More() {
		member, text, _ := strings.Cut(a.Word(), "=")
		score, _ := strconv.ParseFloat(text, 64)
		members = append(members, op.Scored{Member: []byte(member), Score: score})
	}
	return members
}

// parseRange parses: rank|score|member MIN MAX [rev] [limit OFFSET COUNT]. A bound that starts with
// "(" is exclusive.
func parseRange(a *viewtest.Args) op.Range {
	bound := func() op.Bound {
		word, exclusive := strings.CutPrefix(a.Word(), "(")
		score, _ := strconv.ParseFloat(word, 64)
		b := op.Bound{Score: score, Member: []byte(word), Exclusive: exclusive}
		if !math.IsInf(score, 0) {
			b.Rank = int64(score)
		}
		return b
	}
	by := map[string]op.Order{"rank": op.ByRank, "score": op.ByScore, "member": op.ByMember}[a.Word()]
	r := op.Range{By: by, Min: bound(), Max: bound(), Reverse: a.Is("rev"), Limited: a.Is("limit")}
	if r.Limited {
		r.Offset, r.Count = a.Int(), a.Int()
	}
	return r
}

var statuses = map[op.Status]string{
	op.WrongType: "wrong type", op.NotFound: "not found", op.OutOfBounds: "out of bounds", op.NotFinite: "not finite",
}

func show(r op.Result, key string) string {
	if r.Status != op.OK {
		return statuses[r.Status]
	}
	parts := []string{"absent"}
	if r.Found {
		parts[0] = "found"
	}
	parts = append(parts, fmt.Sprint("len ", r.Collection().Len))
	if r.Int != 0 {
		parts = append(parts, fmt.Sprint("int ", r.Int))
	}
	if r.Collection().Updated != 0 {
		parts = append(parts, fmt.Sprint("changed ", r.Collection().Updated))
	}
	for _, item := range r.Items {
		switch {
		case item.Deleted:
			parts = append(parts, "no")
		case item.Value == nil:
			parts = append(parts, "yes")
		default:
			parts = append(parts, fmt.Sprint(collection.FlatScore(item.Value)))
		}
	}
	if r.Value != nil {
		parts = append(parts, fmt.Sprint(elements(r.Value, types[key[0]])))
	}
	if r.Next != nil {
		parts = append(parts, "next "+string(r.Next.Name))
	}
	return strings.Join(parts, ", ")
}

// elements formats a flat encoding. A value or score follows its field or member after "=".
func elements(flat []byte, typ op.Type) (all []string) {
	if len(flat) == 0 {
		return nil
	}
	words, err := collection.FlatStrings(flat)
	if err != nil {
		panic(err)
	}
	for i, word := range words {
		switch {
		case i%2 == 1 && typ == op.TypeSortedSet:
			all[i/2] += fmt.Sprint("=", collection.FlatScore(word))
		case i%2 == 1 && typ == op.TypeHash:
			all[i/2] += "=" + string(word)
		default:
			all = append(all, string(word))
		}
	}
	return all
}

func contents(t *testing.T, v *viewtest.View, key string) string {
	rec, found, err := v.Get(op.Key([]byte(key)))
	if err == nil && found {
		rec.Value, err = collection.Flatten(v, []byte(key), rec.Type, rec.Value)
	}
	if err != nil {
		t.Fatal(err)
	}
	return fmt.Sprint(elements(rec.Value, rec.Type))
}
