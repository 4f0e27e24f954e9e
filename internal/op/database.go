package op

import "bytes"

// Databases is the number of databases. Each is a separate name space for keys, locks and
// sequences.
const Databases = 16

// DB is the number of a database.
//
// A database is a prefix of the stored name: databaseTag, the number, and then the name that the
// client uses. Names of database 0 have no prefix, unless they begin with the tag themselves. This
// mapping keeps the order of the names in each database. Slot ignores the prefix, so a name has the
// slot that a cluster client computes. Only the command layer adds and removes prefixes.
type DB uint8

// databaseTag is not valid UTF-8, and is long enough not to occur in binary names by chance.
const databaseTag = "\xff\xc0\xf5kdb\xc1\xfe"

// DatabasePrefixBytes is how much longer a stored name can be than the client's name.
const DatabasePrefixBytes = len(databaseTag) + 1

// Tagged reports whether a name begins with the tag. If a client uses such a name, it gets a prefix
// even in database 0.
func Tagged(name []byte) bool {
	return len(name) >= len(databaseTag) && string(name[:len(databaseTag)]) == databaseTag
}

// Qualify returns the stored form of a client's name, prefix or range bound.
func (db DB) Qualify(name []byte) []byte {
	if db == 0 && !Tagged(name) {
		return name
	}
	stored := append(make([]byte, 0, DatabasePrefixBytes+len(name)), databaseTag...)
	return append(append(stored, byte(db)), name...)
}

// Qualified reports whether Qualify returns a stored name for some database and name. Release 1.0.0
// had no databases, and could store any name.
func Qualified(stored []byte) bool {
	if !Tagged(stored) {
		return true
	}
	if len(stored) < DatabasePrefixBytes {
		return false
	}
	db := stored[len(databaseTag)]
	return db < Databases && (db > 0 || Tagged(stored[DatabasePrefixBytes:]))
}

// Tag returns the bytes with which the prefix of every database begins.
func Tag() []byte { return []byte(databaseTag) }

// Prefix returns the prefix that Selects all names of the database.
func (db DB) Prefix() []byte { return db.Qualify(nil) }

// DatabaseOf returns the database of a stored name.
func DatabaseOf(stored []byte) DB {
	if len(stored) < DatabasePrefixBytes || !Tagged(stored) {
		return 0
	}
	return DB(stored[len(databaseTag)] % Databases)
}

// ClientName returns a stored name as the client knows it.
func ClientName(stored []byte) []byte {
	if len(stored) < DatabasePrefixBytes || !Tagged(stored) {
		return stored
	}
	return stored[DatabasePrefixBytes:]
}

// Selects reports whether a stored name begins with a qualified prefix and is in its database. The
// empty prefix selects database 0.
func Selects(prefix, stored []byte) bool {
	return bytes.HasPrefix(stored, prefix) && DatabaseOf(stored) == DatabaseOf(prefix)
}

// AfterDatabases returns the smallest name above all names of databases 1 and higher. These are
// adjacent in key order, so a scan of database 0 that meets one of them can continue here.
func AfterDatabases() []byte { return DB(Databases).Prefix() }

// DatabaseSet has one bit for each database.
type DatabaseSet uint32

// AllDatabases contains every database.
const AllDatabases DatabaseSet = 1<<Databases - 1

// Has reports whether the set contains a database.
func (s DatabaseSet) Has(db DB) bool { return s&(1<<db) != 0 }
