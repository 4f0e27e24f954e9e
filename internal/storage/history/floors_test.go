package history

import (
	"fmt"
	"reflect"
	"testing"

	"kahuna/internal/op"
)

// describe returns each interval as slot:floor/cleared.
func describe(f Floors) (text string) {
	for _, in := range f {
		text += fmt.Sprintf("%d:%d/%d ", in.start[1], in.floor, in.cleared)
	}
	return text
}

func TestApplyEdits(t *testing.T) {
	s := newTestStore(t)
	expect := func(when, want string) {
		t.Helper()
		applied := describe(s.floors)
		s.must(s.open())
		if stored := describe(s.floors); applied != want || stored != want {
			t.Fatalf("%s: the floors are %q, and %q in the catalog, want %q", when, applied, stored, want)
		}
	}
	s.edit(2, 4, Edit{Floor: 5})
	expect("first edit", "2:5/0 4:0/0 ")
	s.edit(2, 4, Edit{Floor: 7})
	expect("same range", "2:7/0 4:0/0 ")
	s.edit(3, 6, Edit{Floor: 6})
	expect("a floor never falls", "2:7/0 4:6/0 6:0/0 ")
	s.edit(4, 6, Edit{Floor: 7})
	expect("equal neighbours join", "2:7/0 6:0/0 ")
	s.edit(0, testSlots, Edit{Clear: true})
	expect("clear without files", "")

	s.fill(1)
	s.edit(1, 2, Edit{Clear: true})
	s.fill(1)
	s.edit(1, 2, Edit{Floor: 1})
	expect("a cleared run exists", "1:1/1 2:0/0 ")
	s.edit(0, testSlots, Edit{Floor: 40})
	s.compact()
	s.edit(0, testSlots, Edit{Floor: 40})
	expect("the cleared run is deleted", "0:40/0 ")
	if records := s.floors.Records(s.floors); len(records) > 0 {
		t.Errorf("unchanged floors write %v", records)
	}
}

// An interval includes its start, and a floor hides the rows that were replaced exactly at it.
func TestBoundsOfAFloor(t *testing.T) {
	key := rowKey(testName(2), 1)
	floors := Floors{}.Apply(Edit{Lo: key[positionOffset:], Floor: 5}, &Set{})
	for replaced, want := range map[op.Timestamp]bool{4: true, 5: true, 6: false} {
		if floors.Hides(key, AppendHeader(nil, replaced)) != want || floors.hidesIn(1, key, replaced) != want {
			t.Errorf("a row that was replaced at %d: hidden should be %t", replaced, want)
		}
	}
	if floors.Hides(rowKey(testName(2), 2), AppendHeader(nil, 3)) {
		t.Error("a row before the interval is hidden")
	}
}

func TestIsRow(t *testing.T) {
	key, header := rowKey(testName(2), 1), AppendHeader(nil, 2)
	for name, c := range map[string]struct {
		key, value []byte
		want       bool
	}{
		"only a header":   {key, header, true},
		"short header":    {key, header[:HeaderBytes-1], false},
		"another format":  {key, make([]byte, HeaderBytes), false},
		"short timestamp": {key[:len(key)-1], header, false},
		"no name":         {[]byte("12345678"), header, false},
	} {
		if IsRow(c.key, c.value) != c.want {
			t.Errorf("%s: IsRow should be %t", name, c.want)
		}
	}
}

func TestMalformedCatalogRecords(t *testing.T) {
	fileKey, fileValue, intervalValue := []byte("\x01\x00\x00\x00\x00\x00\x00\x00\x01"), make([]byte, 6), make([]byte, 2)
	for name, r := range map[string]Record{
		"short file key":             {fileKey[:8], fileValue},
		"short file value":           {fileKey, fileValue[:5]},
		"long file value":            {fileKey, make([]byte, 7)},
		"long value of a value file": {[]byte("\x0312345678"), fileValue},
		"unknown kind":               {[]byte("\x0412345678"), intervalValue},
		"unknown kind, two numbers":  {[]byte{4, 0}, intervalValue},
		"unknown kind, no value":     {[]byte{4, 0}, nil},
		"interval without a start":   {[]byte{intervalRecord}, intervalValue},
	} {
		if err := new(Catalog).Add(r); !isDamage(err) {
			t.Errorf("%s: %v", name, err)
		}
	}
	var c Catalog
	start := []byte("12345678") // as long as a file's ID
	if err := c.Add(Record{append([]byte{intervalRecord}, start...), intervalValue}); err != nil || !reflect.DeepEqual(c.Floors, Floors{{start: start}}) {
		t.Errorf("the floors are %v: %v", c.Floors, err)
	}
}
