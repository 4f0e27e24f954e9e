package keytree

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// server answers KPREFIX from sorted keys, and refuses a name that is longer than all of them.
type server struct {
	keys            []string
	requests, names int
}

func (s *server) list(command []string) (names []string, more bool, err error) {
	s.requests++
	limit, _ := strconv.Atoi(command[4])
	after := strings.Join(command[min(6, len(command)):], "")
	if !slices.ContainsFunc(s.keys, func(key string) bool { return len(key) >= len(after) }) {
		return nil, false, fmt.Errorf("the name %q is too long", after)
	}
	for _, key := range s.keys {
		if key > after && strings.HasPrefix(key, command[1]) {
			names = append(names, key)
		}
	}
	s.names += min(limit, len(names))
	return names[:min(limit, len(names))], len(names) > limit, nil
}

// walk returns all entries. If resume is set, it keeps only Last between two requests, as the console's links do.
func (s *server) walk(t *testing.T, l Level, limit int, resume bool) (all []Entry) {
	for !l.Done {
		if resume {
			l = Level{Prefix: l.Prefix, Separators: l.Separators, Last: l.Last}
		}
		entries, err := l.Next(limit, s.list)
		if err != nil || len(entries) > limit {
			t.Fatalf("%d entries, %v", len(entries), err)
		}
		all = append(all, entries...)
	}
	return all
}

// entryOf returns the shortest beginning of key that ends with a separator after the prefix, or else the key.
func entryOf(key string, l Level) Entry {
	for end := len(l.Prefix); end <= len(key); end++ {
		if slices.ContainsFunc(l.Separators, func(s string) bool { return strings.HasSuffix(key[len(l.Prefix):end], s) }) {
			return Entry{Name: key[:end], Folder: true}
		}
	}
	return Entry{Name: key}
}

func TestLevelIsExactForAnyBytes(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	const alphabet = "\x00/0:\xff\xff\xff"
	name := func(length int) string {
		b := make([]byte, length)
		for i := range b {
			b[i] = alphabet[random.IntN(len(alphabet))]
		}
		return string(b)
	}
	separators := [][]string{{"/"}, {":", "/"}, {"\xff"}, {"//"}, {"/\xff"}, {"\x00"}}
	for round := range 3000 {
		s := &server{}
		for range 60 {
			s.keys = append(s.keys, name(1+random.IntN(8)))
		}
		slices.Sort(s.keys)
		s.keys = slices.Compact(s.keys)
		l := Level{Prefix: name(random.IntN(2)), Separators: separators[random.IntN(len(separators))]}
		var want []Entry
		for _, key := range s.keys {
			if strings.HasPrefix(key, l.Prefix) {
				want = append(want, entryOf(key, l))
			}
		}
		got := s.walk(t, l, 1+random.IntN(4), round%2 == 0)
		for i, e := range got {
			first, _, _ := s.list([]string{"KPREFIX", l.Prefix, "KEYSONLY", "LIMIT", "1", "AFTER", e.After})
			if !e.Folder && first[0] != e.Name {
				t.Fatalf("after %q comes %q, want %q", e.After, first, e.Name)
			}
			got[i].After = ""
		}
		if want = slices.Compact(want); !slices.Equal(got, want) {
			t.Fatalf("%+v of %q:\ngot  %#v\nwant %#v", l, s.keys, got, want)
		}
	}
}

func TestCostFollowsTheEntries(t *testing.T) {
	for _, c := range []struct {
		format                  string
		folders, keys, requests int
	}{
		{"%d/%05d", 3, 5000, 4},
		{"%d/\xff\xff\xff\xff\xff%05d", 3, 5000, 4},
		{"%04d/%d", 3000, 2, 10},
	} {
		s := &server{}
		for i := range c.folders * c.keys {
			s.keys = append(s.keys, fmt.Sprintf(c.format, i/c.keys, i%c.keys))
		}
		entries := s.walk(t, Level{Separators: []string{"/"}}, 1000, false)
		if len(entries) != c.folders || s.requests > c.requests || s.names > namesPerEntry*c.folders {
			t.Errorf("%q: %d entries took %d requests and %d names", c.format, len(entries), s.requests, s.names)
		}
	}
}
