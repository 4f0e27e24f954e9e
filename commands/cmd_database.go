package commands

import (
	"context"
	"slices"

	"kahuna/internal/op"
)

// A database is a prefix of the stored name (see op.DB). Session.parse adds it to the arguments at a
// command's key positions, so parsers and the layers below see stored names. A name that goes into a
// reply passes through op.ClientName. ACL patterns and client tracking use the client's names, in
// every database alike, as in Redis.

func databaseRows() []Command {
	rows := grouped("generic", "keyspace", keyed(1, 1, 1, "RW access delete",
		Command{Name: "move", Arity: 3, Flags: "write fast", Syntax: "key db", Since: "1.0.0", parse: parseMove,
			Summary: "Move a key with its expiry to another database. Returns 1, or 0 if the key is missing or already exists there."}))
	return append(rows, grouped("server", "keyspace", []Command{
		{Name: "swapdb", Arity: 3, Flags: "write fast dangerous", Syntax: "index1 index2", Since: "4.0.0", parse: parseSwapDB,
			Summary: "Not supported: returns an error unless both indexes are the same."},
	})...)
}

// database returns the database to which the session's next command applies.
func (s *Session) database() op.DB {
	if s.txn.multi != nil {
		return s.txn.multi.db
	}
	return op.DB(s.info.db.Load())
}

// qualifyKeys returns a command line with stored names at its key positions. A script gets its keys
// as the client wrote them.
func (p *parser) qualifyKeys(args [][]byte) [][]byte {
	if !p.row.hasKeys || p.db == 0 && !slices.ContainsFunc(args, op.Tagged) || p.row.Group == "scripting" {
		return args
	}
	stored := slices.Clone(args)
	for _, i := range p.row.keyIndexes(args) {
		stored[i] = p.qualify(args[i])
	}
	return stored
}

// prefix consumes a prefix of names, and returns the one that selects them in the database.
func (p *parser) prefix() []byte { return p.db.Qualify(p.lookup()) }

// database consumes the number of a database.
func (p *parser) database() op.DB {
	n := p.int()
	if n < 0 || n >= op.Databases {
		p.fail(errDBIndex)
		return 0
	}
	return op.DB(n)
}

// count returns the operation that counts the keys of the database in a range.
func (p *parser) count(from, to op.Position) op.Op {
	return &op.CountDatabase{Count: op.Count{Space: op.SpaceKey, From: from, To: to}, DB: p.db}
}

func parseSelect(p *parser) request {
	r, db := replyLocalOK, p.database()
	r.selects = &db
	return r
}

func parseMove(p *parser) request {
	m := transfer{from: p.lookup(), remove: true, verb: "move"}
	db := p.database()
	if m.to = db.Qualify(op.ClientName(m.from)); db == p.db {
		p.fail(errSameObject)
	}
	return request{run: func(ctx context.Context, c *call) error {
		moved, _, err := m.run(ctx, c)
		return c.replyFlagUnless(moved, err)
	}}
}

func parseSwapDB(p *parser) request {
	var dbs [2]int64
	for i, text := range []string{"ERR invalid first DB index", "ERR invalid second DB index"} {
		var ok bool
		if dbs[i], ok = parseInt(p.next()); !ok {
			p.fail(text)
		}
	}
	switch {
	case min(dbs[0], dbs[1]) < 0 || max(dbs[0], dbs[1]) >= op.Databases:
		p.fail(errDBIndex)
	case dbs[0] != dbs[1]:
		p.fail("ERR SWAPDB is not supported; use MOVE, or let clients SELECT the other database")
	}
	return replyLocalOK
}
