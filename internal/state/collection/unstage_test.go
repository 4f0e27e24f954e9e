package collection

import (
	"bytes"
	"testing"

	"kahuna/internal/op"
)

// A head still names its pages after Unstage, and only staged generations change.
func TestUnstage(t *testing.T) {
	const at = 1 << 50
	for generation, want := range map[uint64]uint64{at: at, stagedFlag | at: unstagedFlag | at, unstagedFlag | at: unstagedFlag | at} {
		key, stored := []byte("k"), head{generation: generation, lastPage: 7, bytes: 9, roots: [][]byte{[]byte("root")}}
		rows := []op.Row{{Name: op.Key(key), Type: op.TypeList, Value: stored.encode()}, {Name: pageName(key, generation, 7)}}
		for i := range rows {
			if err := Unstage(&rows[i]); err != nil {
				t.Fatal(err)
			}
		}
		stored.generation = want
		if page := rows[1].Name; !bytes.Equal(rows[0].Value, stored.encode()) || !page.Equal(pageName(key, want, 7)) || StagedAt(page.Sub) != 0 {
			t.Errorf("generation %x has become %+v", generation, rows)
		}
	}
}
