package storetest

import (
	"fmt"
	"testing"

	"kahuna/internal/op"
	"kahuna/internal/storage"
)

// NameIndexDiff describes how the name index differs from the keys that have a current record. It
// returns "" if they match.
func NameIndexDiff(t testing.TB, s *storage.Store) string {
	t.Helper()
	listed := map[string]bool{}
	for _, p := range Pairs(t, s, storage.KindName) {
		n, err := storage.ParseName(p.Key)
		if err != nil || n.Space != op.SpaceKey || len(p.Value) != 1 || p.Value[0] != 1 {
			return fmt.Sprintf("a place in the list is damaged: %s", p)
		}
		listed[string(n.Key)] = true
	}
	for _, p := range Pairs(t, s, storage.KindCurrent) {
		n, err := storage.ParseCurrent(p.Key)
		if err != nil {
			return err.Error()
		}
		if n.Space == op.SpaceKey && !listed[string(n.Key)] {
			return fmt.Sprintf("%q is not listed", n.Key)
		}
		if n.Space == op.SpaceKey {
			delete(listed, string(n.Key))
		}
	}
	for name := range listed {
		return fmt.Sprintf("%q is listed, and there is nothing of it", name)
	}
	return ""
}
