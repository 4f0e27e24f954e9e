package gc

import (
	"testing"
	"time"

	"kahuna/internal/storage"
)

func TestWhenCopiesAreWanted(t *testing.T) {
	const keys, recordBytes = 1_000_000, 200 << 20
	const roomToKeep = copiesRoomMin + recordBytes
	start := time.Now()
	for name, test := range map[string]struct {
		change func(*copiesInput)
		want   bool
	}{
		"listings have read a quarter of the keys": {func(*copiesInput) {}, true},
		"they have read fewer":                     {func(in *copiesInput) { in.listed-- }, false},
		"the store is small":                       {func(in *copiesInput) { in.keys, in.listed = 100, listedMin-1 }, false},
		"the cache has room":                       {func(in *copiesInput) { in.cacheFull = false }, false},
		"the copies would not leave enough room":   {func(in *copiesInput) { in.room-- }, false},
		"they are being dropped":                   {func(in *copiesInput) { in.state = storage.CopiesDropping }, true},
		"they exist, and the room suffices":        {func(in *copiesInput) { in.state, in.room = storage.CopiesComplete, roomToKeep }, true},
		"they exist, and the room is short":        {func(in *copiesInput) { in.state, in.room = storage.CopiesComplete, roomToKeep-1 }, false},
		"the room gets short during the pass":      {func(in *copiesInput) { in.state, in.room = storage.CopiesBuilding, roomToKeep-1 }, false},
	} {
		in := copiesInput{now: start, listed: keys / 4, keys: keys, cacheFull: true, room: 2*roomToKeep + recordBytes, recordBytes: recordBytes}
		test.change(&in)
		if got, _ := (&copiesPolicy{windowStart: start, neededAt: start}).wanted(in); got != test.want {
			t.Errorf("%s: the copies are wanted: %v", name, got)
		}
	}
}

func TestCopiesFollowTheListings(t *testing.T) {
	start := time.Now()
	policy := copiesPolicy{windowStart: start, neededAt: start}
	in := copiesInput{now: start, cacheFull: true, room: 1 << 40}
	// after lets listings read records in each minute of a period, and returns whether the store then has copies.
	after := func(period time.Duration, perMinute uint64) bool {
		for range period / time.Minute {
			in.now, in.listed = in.now.Add(time.Minute), in.listed+perMinute
			want, _ := policy.wanted(in)
			in.state = map[bool]storage.CopyState{false: storage.CopiesAbsent, true: storage.CopiesComplete}[want]
		}
		return in.state == storage.CopiesComplete
	}
	if after(time.Hour, listedMin/11) {
		t.Error("rare listings have added up")
	}
	for day := range 3 {
		if !after(time.Minute, listedMin) || !after(24*time.Hour, 0) {
			t.Errorf("a daily listing has no copies on day %d", day)
		}
	}
	if after(time.Hour, 0) {
		t.Error("the copies stay without listings")
	}
}
