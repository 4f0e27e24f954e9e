package health

import (
	"bytes"
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"kahuna/internal/op"
)

func TestCommitsCoverTheLastMinute(t *testing.T) {
	var l commitLog
	for i := range uint64(100) {
		l.add(Commits{Total: 40 * i, Crossing: i})
	}
	if got := l.recent(Commits{4000, 100}); got != (Commits{1200, 30}) || got.CrossingShare() != "2.5%" {
		t.Errorf("got %+v, which is %s", got, got.CrossingShare())
	}
	for c, want := range map[Commits]string{{}: "0.0%", {1e6, 1}: "less than 0.1%", {3, 3}: "100.0%"} {
		if got := c.CrossingShare(); got != want {
			t.Errorf("%+v is %s, want %s", c, got, want)
		}
	}
}

func TestReportShowsOnlyReadableKeys(t *testing.T) {
	node := summary{Contention: []Contention{{[]byte("own:\xff"), 3}, {op.DB(2).Qualify([]byte("own:b")), 4}}}
	for i := range 2 * contendedKeysShown {
		node.Contention = append(node.Contention, Contention{fmt.Append(nil, "secret", i), 50})
	}
	var r Report
	r.addTransactions(&node)
	r.addTransactions(&node)
	shown := func() (keys []string) {
		encoded, _ := json.Marshal(&r)
		var decoded Report
		if err := json.Unmarshal(encoded, &decoded); err != nil || bytes.Contains(encoded, []byte("secret")) {
			t.Errorf("%s: %v", encoded, err)
		}
		for _, k := range decoded.ContendedKeys {
			keys = append(keys, fmt.Sprintf("%q %d %d", k.Name(), k.DB, k.Count))
		}
		return keys
	}
	if keys := shown(); len(keys) > 0 {
		t.Errorf("without a permission, the report shows %v", keys)
	}
	r.ShowContendedKeys(func(key []byte) bool { return bytes.HasPrefix(key, []byte("own:")) })
	if got, want := strings.Join(shown(), ", "), `"own:b" 2 8, "own:\xff" 0 6`; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
	if r.ShowContendedKeys(func([]byte) bool { return true }); len(r.ContendedKeys) != contendedKeysShown {
		t.Errorf("%d keys are shown", len(r.ContendedKeys))
	}
}
