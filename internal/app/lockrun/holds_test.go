package lockrun

import (
	"slices"
	"testing"
)

func TestSurrounding(t *testing.T) {
	odd := Hold{3, 8, "a b:%\n\xff"}
	for _, x := range []struct {
		holds, names, tokens string
		want                 []Hold
		fails                bool
	}{
		{},
		{holds: "0:7:x " + odd.encode(), names: "y", tokens: "9", want: []Hold{{0, 7, "x"}, odd}},
		{names: "a b", tokens: "9", want: []Hold{{5, 9, "a b"}}},
		{names: "a b", tokens: "9 10", want: []Hold{{5, 9, "a"}, {5, 10, "b"}}},
		{names: "a b c", tokens: "9 10", fails: true},
		{names: "a", tokens: "x", fails: true},
		{tokens: "9", fails: true},
		{holds: "0:7:", fails: true},
		{holds: "0:0:x", fails: true},
		{holds: "0:7:%", fails: true},
	} {
		environ := map[string]string{holdsVariable: x.holds, "KAHUNA_LOCK_NAME": x.names, "KAHUNA_LOCK_TOKEN": x.tokens}
		got, err := Surrounding(func(name string) string { return environ[name] }, 5)
		if !slices.Equal(got, x.want) || (err != nil) != x.fails {
			t.Errorf("%q: %v, %v", environ, got, err)
		}
	}
}
