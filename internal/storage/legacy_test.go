package storage

import (
	"maps"
	"testing"

	"kahuna/internal/base/testutil/disktest"
	"kahuna/internal/op"
)

// Scans omit the records that release 1.0.0 stored under the database tag, and only WalkTagged finds them.
func TestLegacyNames(t *testing.T) {
	s := openTest(t, disktest.Dir(t))
	inDatabase := op.Key(op.DB(1).Qualify([]byte("k")))
	misplaced := AppendCurrent(nil, inDatabase)
	misplaced[3] ^= 1 // the slot
	set(t, s,
		string(AppendCurrent(nil, op.Key([]byte("{k}below")))), "plain",
		string(AppendCurrent(nil, op.Key([]byte("\xff\xff\xff\xff{k}above")))), "high",
		string(AppendCurrent(nil, inDatabase)), "database",
		string(AppendName(nil, inDatabase)), "index",
		string(misplaced), "other slot",
		string(AppendCurrent(nil, op.Key(op.Tag()))), "no database",
		string(AppendName(nil, op.Key(op.Tag()))), "index of no database")
	v := s.Snapshot()
	defer v.Close()
	scanned, tagged := map[string]bool{}, map[string]bool{}
	must(t, v.Scan(nil, nil, false, false, func(key, value []byte) (bool, error) {
		if Kind(key[0]) != KindFormat {
			scanned[string(value)] = true
		}
		return true, nil
	}))
	if !maps.Equal(scanned, map[string]bool{"plain": true, "high": true, "database": true, "index": true}) {
		t.Errorf("a scan finds %v", scanned)
	}
	must(t, v.WalkTagged(op.SpaceKey, func(_ op.Name, value []byte, legacy bool) bool {
		tagged[string(value)] = legacy
		return true
	}))
	if !maps.Equal(tagged, map[string]bool{"database": false, "other slot": true, "no database": true}) {
		t.Errorf("WalkTagged finds %v", tagged)
	}
	if isLegacy(misplaced[:len(misplaced)-2]) {
		t.Error("a malformed key is omitted instead of reported")
	}
}
