package commands

import (
	"runtime/debug"
	"slices"
	"strconv"

	"kahuna/internal/op"
	"kahuna/internal/redis/resp"
	"kahuna/internal/state/collection"
	"kahuna/mvcc"
)

// embeddedBytes is the longest string for which Redis reports the encoding embstr.
const embeddedBytes = 44

// nameOverheadBytes estimates the storage of a key beyond its name and value.
const nameOverheadBytes = 128

func objectRows() []Command {
	sub := func(name, summary string, parse func(p *parser) request) Command {
		return keyed(2, 2, 1, "RO", Command{Name: name, Arity: 3, Flags: "readonly", Syntax: "key", Since: "2.2.3",
			Summary: summary, parse: parse})[0]
	}
	usage := keyed(2, 2, 1, "RO", Command{Name: "usage", Arity: -3, Flags: "readonly", Syntax: "key [SAMPLES count]", Since: "4.0.0",
		parse:   parseMemoryUsage,
		Summary: "Estimate the bytes that a key uses in storage, without its history. Returns nil if the key does not exist."})[0]
	rows := grouped("generic", "keyspace", []Command{{Name: "object", Arity: -2, Flags: "readonly", Since: "2.2.3",
		Summary: "Inspect a key.", Sub: []Command{
			sub("encoding", "Return the encoding that Redis would use for the value, or nil if the key does not exist.", parseObjectEncoding),
			sub("refcount", "Return 1, or nil if the key does not exist.", parseObject(func(w *resp.Writer, _ replyInput) { w.Int(1) })),
			sub("idletime", "Return the seconds since the last write (reads are not tracked), or nil if the key does not exist.",
				parseObjectIdle),
			sub("freq", "Fails for an existing key: access frequency is not tracked.",
				parseObject(func(w *resp.Writer, _ replyInput) { w.Error(errNoFrequency) })),
			helpRow("6.2.0"),
		}}})
	return append(rows, grouped("server", "", []Command{
		{Name: "memory", Arity: -2, Flags: "readonly", Since: "4.0.0",
			Summary: "Inspect memory use.", Sub: []Command{usage, memoryDoctorRow(), memoryPurgeRow(), helpRow("6.2.0")}},
	})...)
}

// parseObject returns a parser that calls reply for an existing key and writes nil otherwise.
func parseObject(reply replyFunc) func(p *parser) request {
	return func(p *parser) request {
		return one(&op.GetRaw{Key: p.lookup(), Values: true}, func(w *resp.Writer, a replyInput) {
			if !a.first().Found {
				w.Null()
				return
			}
			reply(w, a)
		})
	}
}

func parseObjectEncoding(p *parser) request {
	return parseObject(func(w *resp.Writer, a replyInput) {
		r := a.first()
		if kind := mvcc.Type(r.Int); kind.IsCollection() {
			w.BulkString(collectionEncoding(kind, r.Value))
			return
		}
		w.BulkString(encoding(r.Value))
	})(p)
}

// Limits up to which Redis uses its compact encodings by default.
const (
	listpackFields       = 512 // of a hash
	listpackMembers      = 128 // of a set or sorted set
	listpackElementBytes = 64
	listpackListBytes    = 8 << 10
	intsetMembers        = 512
)

// collectionEncoding returns the encoding that Redis would use for a newly created collection.
func collectionEncoding(kind mvcc.Type, flat []byte) string {
	all, _ := collection.FlatStrings(flat)
	short := len(all) > 0 && !slices.ContainsFunc(all, func(s []byte) bool { return len(s) > listpackElementBytes })
	compact, large := false, "hashtable"
	switch kind {
	case mvcc.TypeHash:
		compact = short && len(all)/2 <= listpackFields
	case mvcc.TypeList:
		compact, large = len(all) > 0 && len(flat) <= listpackListBytes, "quicklist"
	case mvcc.TypeSet:
		if short && len(all) <= intsetMembers && !slices.ContainsFunc(all, func(s []byte) bool { return encoding(s) != "int" }) {
			return "intset"
		}
		compact = short && len(all) <= listpackMembers
	case mvcc.TypeSortedSet:
		compact, large = short && len(all)/2 <= listpackMembers, "skiplist"
	}
	if compact {
		return "listpack"
	}
	return large
}

// encoding returns the encoding that Redis would use for a string.
func encoding(value []byte) string {
	if n, err := strconv.ParseInt(string(value), 10, 64); err == nil && strconv.FormatInt(n, 10) == string(value) {
		return "int"
	}
	if len(value) <= embeddedBytes {
		return "embstr"
	}
	return "raw"
}

func parseObjectIdle(p *parser) request {
	now := p.h.now().UnixMilli()
	return parseObject(func(w *resp.Writer, a replyInput) { w.Int(max(now-a.first().TS.UnixMilli(), 0) / 1000) })(p)
}

func parseMemoryUsage(p *parser) request {
	key := p.lookup()
	if p.is("SAMPLES") && p.int() < 0 {
		p.fail(errSyntax)
	}
	p.end()
	return one(&op.GetRaw{Key: key, Values: true}, func(w *resp.Writer, a replyInput) {
		if !a.first().Found {
			w.Null()
			return
		}
		w.Int(int64(len(key)+len(a.first().Value)+nameOverheadBytes) + a.first().Step)
	})
}

func memoryDoctorRow() Command {
	return Command{Name: "doctor", Arity: 2, Flags: "stale", Since: "4.0.0",
		Summary: "Point to the memory statistics.", parse: func(*parser) request {
			return request{local: func(c *call) {
				c.w.Verbatim("txt", "For total memory use see INFO memory. For a breakdown see /metrics on the admin port.\n")
			}}
		}}
}

func memoryPurgeRow() Command {
	return Command{Name: "purge", Arity: 2, Flags: "stale", Since: "4.0.0", Complexity: "O(N) where N is the memory of the process",
		Summary: "Return unused memory to the operating system.", parse: func(*parser) request {
			return request{local: func(c *call) {
				debug.FreeOSMemory()
				c.w.SimpleString("OK")
			}}
		}}
}
