package liveindex

import (
	"bytes"
	"strings"
	"testing"
)

// wantKeys checks the keys with a prefix, followed by the frontier.
func wantKeys(t *testing.T, v View, prefix, want string) {
	t.Helper()
	var got []string
	key := []byte(prefix)
	for c, known := v.Cursor(key), true; c != nil && known; key = append(bytes.Clone(key), 0) {
		key, known = c.Seek(key)
		got = append(got, string(key))
	}
	if strings.Join(got, " ") != want {
		t.Errorf("the view has %q, want %q", got, want)
	}
}

func keys(list string) [][]byte { return bytes.Fields([]byte(list)) }

func TestWritesDuringAnExtensionWin(t *testing.T) {
	x := New(1<<10, []byte("a"))
	e := x.BeginExtension()
	x.Set([]byte("a1"), false)
	x.Set([]byte("a3"), true)
	x.Set([]byte("a7"), true)
	x.EndExtension(e, keys("a1 a2"), []byte("a5"))
	earlier := x.View()
	x.Set([]byte("a2"), false)
	wantKeys(t, earlier, "a", "a2 a3 a5")
	wantKeys(t, x.View(), "a", "a3 a5")
}

func TestEvictionCancelsAnExtension(t *testing.T) {
	x := New(2*(2+keyOverhead), []byte("a"))
	x.EndExtension(x.BeginExtension(), nil, []byte("a5"))
	e := x.BeginExtension()
	for _, key := range keys("a3 a1 a2") {
		x.Set(key, true)
	}
	x.EndExtension(e, nil, e.Hi)
	wantKeys(t, x.View(), "a", "a1 a2 a3")
}

func TestSmallPartTakesMemoryFromALargeOne(t *testing.T) {
	x := New(4*(2+keyOverhead), keys("a x")...)
	x.EndExtension(x.BeginExtension(), keys("a1 a2 a3 a4 a5"), []byte("b"))
	x.EndExtension(x.BeginExtension(), keys("x1"), []byte("y"))
	if x.Extensible() {
		t.Error("the full index is extensible")
	}
	loaded := New(3*(2+keyOverhead), keys("a x")...)
	if encoded := x.View().Append(nil); !loaded.Load(encoded) || New(1<<10, keys("a m")...).Load(encoded) {
		t.Error("Load must accept exactly the same prefixes")
	}
	wantKeys(t, x.View(), "a", "a1 a2 a3 a4")
	wantKeys(t, loaded.View(), "a", "a1 a2 a3")
	wantKeys(t, loaded.View(), "x", "x1 y")
}
