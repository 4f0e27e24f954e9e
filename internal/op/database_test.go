package op

import (
	"bytes"
	"slices"
	"testing"
)

func TestQualifiedNames(t *testing.T) {
	names := [][]byte{[]byte("a"), []byte("b{t}"), {0xff}, []byte(databaseTag), DB(3).Qualify([]byte("a")), {0xff, 0xff}}
	for db := range DB(Databases) {
		var stored [][]byte
		for _, name := range names {
			s := db.Qualify(name)
			if DatabaseOf(s) != db || !bytes.Equal(ClientName(s), name) {
				t.Errorf("%q in database %d comes back as %q in %d", name, db, ClientName(s), DatabaseOf(s))
			}
			for other := range DB(Databases) {
				if Selects(other.Prefix(), s) != (other == db) {
					t.Errorf("database %d is wrong about %q in database %d", other, name, db)
				}
			}
			stored = append(stored, s)
		}
		if !slices.IsSortedFunc(stored, bytes.Compare) {
			t.Errorf("database %d changes the order: %q", db, stored)
		}
		if got := Slot(db.Qualify([]byte("foo"))); got != 12182 {
			t.Errorf("foo in database %d has slot %d", db, got)
		}
	}
}
