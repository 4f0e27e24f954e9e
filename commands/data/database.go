package data

import (
	"math"

	"kahuna/commands/command"
	"kahuna/internal/op"
)

// A database is a prefix of the stored name (see op.DB). Session.parse adds it to the arguments at a
// command's key positions, so parsers and the layers below see stored names. A name that goes into a
// reply passes through op.ClientName. ACL patterns and client tracking use the client's names, in
// every database alike, as in Redis.

func databaseRows() []command.Row {
	rows := command.Grouped("generic", "keyspace", command.Keyed(1, 1, 1, "RW access delete",
		command.Row{Name: "move", Arity: 3, Flags: "write fast", Syntax: "key db", Since: "1.0.0", Parse: parseMove,
			Summary: "Move a key with its expiry to another database. Returns 1, or 0 if the key is missing or already exists there."}))
	return append(rows, command.Grouped("server", "keyspace", []command.Row{
		{Name: "swapdb", Arity: 3, Flags: "write fast dangerous", Syntax: "index1 index2", Since: "4.0.0", Parse: parseSwapDB,
			Summary: "Not supported: returns an error unless both indexes are the same."},
	})...)
}

func ParseSelect(p *command.Parser) command.Request {
	r, db := command.ReplyLocalOK, p.Database()
	r.Selects = &db
	return r
}

func parseMove(p *command.Parser) command.Request {
	m := transfer{from: p.Lookup(), remove: true, verb: "move"}
	db := p.Database()
	m.to = db.Qualify(op.ClientName(m.from))
	if db == p.DB {
		p.Fail(errSameObject)
	}
	return command.Request{Run: m.run}
}

func parseSwapDB(p *command.Parser) command.Request {
	a := p.AtLeast(math.MinInt64, "ERR invalid first DB index")
	b := p.AtLeast(math.MinInt64, "ERR invalid second DB index")
	switch {
	case min(a, b) < 0 || max(a, b) >= op.Databases:
		p.Fail(command.ErrDBIndex)
	case a != b:
		p.Fail("ERR SWAPDB is not supported; use MOVE, or let clients SELECT the other database")
	}
	return command.ReplyLocalOK
}
