package main

import (
	"testing"

	"kahuna/tests/framework/wire"
)

func TestReadCheck(t *testing.T) {
	for _, tt := range []struct {
		statuses    []string
		differences int
		retry       bool
	}{
		{[]string{"ok", "ok"}, 0, false},
		{[]string{"incomplete", "ok"}, 0, true},
		{[]string{"rebuilding", "incomplete", "mismatch"}, 2, false},
	} {
		var reply wire.Reply
		for _, status := range tt.statuses {
			reply.Parts = append(reply.Parts, &wire.Reply{Parts: []*wire.Reply{
				{Text: "id"}, {Int: 1}, {Text: "status"}, {Text: status}, {Text: "detail"}, {}, {Text: "index"}, {Int: 9},
			}})
		}
		if differences, err := readCheck(&reply); len(differences) != tt.differences || (err != nil) != tt.retry {
			t.Errorf("%v: got %q, %v", tt.statuses, differences, err)
		}
	}
}
