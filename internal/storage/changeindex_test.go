package storage

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"kahuna/internal/base/testutil/disktest"
	"kahuna/internal/op"
)

// milli returns the timestamp with counter 1 in a millisecond.
func milli(n int) op.Timestamp { return op.Timestamp(n)<<op.CounterBits | 1 }

func addChanges(t *testing.T, s *Store, n op.Name, times ...op.Timestamp) {
	t.Helper()
	var w ChangeWriter
	w.Begin(s)
	defer w.End()
	for _, ts := range times {
		must(t, w.Add(n, ts))
	}
	must(t, w.Flush())
}

// listChanges returns the listed timestamps of a space, the number of its rows, and the stored floor.
func listChanges(t *testing.T, s *Store, sp op.Space) (times []op.Timestamp, rows int, floor op.Timestamp) {
	t.Helper()
	v := s.Snapshot()
	defer v.Close()
	lo, hi := ChangeBounds(sp, 0, op.MaxTimestamp)
	must(t, v.Scan(lo, hi, false, false, func(key, value []byte) (bool, error) {
		rows++
		return true, ParseChanges(key, value, func(ts op.Timestamp, _ []byte) { times = append(times, ts) })
	}))
	floor, _, err := ChangeFloor(v)
	must(t, err)
	return times, rows, floor
}

// The index is complete only once every writer that does not add its versions has ended.
func TestBuildingTheChangeIndex(t *testing.T) {
	dir := disktest.Dir(t)
	s := mustOpen(t, testOptions(dir))
	x, key := s.ChangeIndex(), op.Key([]byte("k"))
	var early, late ChangeWriter
	early.Begin(s)
	if !x.Start(milli(2)) || x.Start(milli(9)) || x.Drained() {
		t.Fatal("the index started twice, or ignores the early writer")
	}
	late.Begin(s)
	must(t, early.Add(key, milli(7)))
	must(t, early.Flush())
	early.End()
	if !x.Drained() {
		t.Error("the late writer delays the index")
	}
	late.End()
	if _, complete, err := ChangeFloor(s); complete || err != nil || !x.Drained() {
		t.Errorf("before Complete, complete is %t: %v", complete, err)
	}
	must(t, x.Complete())
	must(t, s.Close())

	s = openTest(t, dir)
	addChanges(t, s, key, milli(4), milli(2), milli(2)+1, milli(4)+5)
	addChanges(t, s, op.Name{Space: op.SpaceSeq, Key: key.Key}, milli(4))
	times, rows, floor := listChanges(t, s, op.SpaceKey)
	if slices.Sort(times); !slices.Equal(times, []op.Timestamp{milli(2) + 1, milli(4), milli(4) + 5}) || rows != 2 || floor != milli(2) {
		t.Errorf("%d rows list %v above %d", rows, times, floor)
	}
	if times, _, _ := listChanges(t, s, op.SpaceSeq); len(times) > 0 {
		t.Errorf("sequences are listed: %v", times)
	}
}

// No row disappears unless the floor passes it, and the floor never falls.
func TestTrimChangeIndex(t *testing.T) {
	s := openTest(t, disktest.Dir(t))
	x, key := s.ChangeIndex(), op.Key([]byte("k"))
	x.Start(0)
	must(t, x.Complete())
	trim := func(below, wantRows, wantFloor int) {
		t.Helper()
		_, err := x.Trim(milli(below))
		if _, rows, floor := listChanges(t, s, op.SpaceKey); err != nil || rows != wantRows || int(floor>>op.CounterBits) != wantFloor {
			t.Fatalf("below %d: %d rows are left above %d, want %d above %d: %v", below, rows, floor>>op.CounterBits, wantRows, wantFloor, err)
		}
	}
	trim(2000, 0, 0) // Later rows below 2000 must still be found.
	var times []op.Timestamp
	for i := range trimRowsMax + 10 {
		times = append(times, milli(1+i))
	}
	addChanges(t, s, key, append(times, milli(2000))...)
	trim(2000, 11, 2000)
	trim(1500, 1, 2000)
}

// A writer holds a bounded amount of memory, and no row outgrows a value.
func TestChangeWriterIsBounded(t *testing.T) {
	s := openTest(t, disktest.Dir(t))
	s.ChangeIndex().Start(0)
	var w ChangeWriter
	w.Begin(s)
	for i := range changeWriterBytes / 1000 {
		must(t, w.Add(op.Key(fmt.Append(nil, i, strings.Repeat("k", 1000))), milli(1)))
		if i == 0 && len(w.entries) == 0 {
			t.Fatal("the first version was flushed on its own")
		}
	}
	w.End()
	if _, rows, _ := listChanges(t, s, op.SpaceKey); rows < changeWriterBytes/changeRowBytes/2 || cap(w.keys) > 0 {
		t.Errorf("%d rows were flushed, and the writer keeps %d bytes", rows, cap(w.keys))
	}
}

func TestMalformedChangeIndex(t *testing.T) {
	key := make([]byte, changeKeyBytes)
	for _, row := range [][2][]byte{
		{key[1:], {changeFormat}}, {key, nil}, {key, {changeFormat + 1}}, {key, {changeFormat, 0, 0}}, {key, {changeFormat, 0, 0, 2, 'k'}},
	} {
		if err := ParseChanges(row[0], row[1], func(op.Timestamp, []byte) {}); !isDamage(err) {
			t.Errorf("the row %x: %v", row, err)
		}
	}
	s := openTest(t, disktest.Dir(t))
	for _, marker := range []string{"\x01short", "\x0212345678"} {
		set(t, s, string(changeMarkerKey), marker)
		if _, _, err := ChangeFloor(s); !isDamage(err) || ChangeTime(changeMarkerKey) != 0 {
			t.Errorf("the marker %q: %v", marker, err)
		}
	}
}
