package mvcc_test

import (
	"fmt"
	"testing"

	"kahuna/internal/op"
	"kahuna/mvcc"
)

// One transaction deletes a and gives b a chunked value, a second creates c, and a third has only read d.
func TestEveryOutcomeOfIntentsIsChecked(t *testing.T) {
	f := newFixture(t).write(5, "a=1 b=1 d=1")
	f.check(f.writer().PutIntent(6, 6, key("a"), op.Write{Name: key("a"), Deleted: true}))
	f.check(f.writer().PutIntent(6, 6, key("a"), op.Write{Name: key("b"), Value: make([]byte, 5000)}))
	f.check(f.writer().PutIntent(7, 7, key("c"), op.Write{Name: key("c"), Value: []byte("22")}))
	f.check(f.writer().PutReadIntent(8, 8, key("d"), op.Write{Name: key("d")}))
	var seen []string
	check := func(now op.Timestamp, refused string) string {
		var w mvcc.Working
		w.Reset(f.memory, now)
		return fmt.Sprint(w.InEveryOutcome(func(v mvcc.View) (bool, error) {
			var sizes []int
			for _, name := range []string{"a", "b", "c", "d"} {
				rec, _, err := v.Get(key(name))
				if err != nil {
					return false, err
				}
				sizes = append(sizes, len(rec.Value))
			}
			seen = append(seen, fmt.Sprint(sizes))
			return fmt.Sprint(sizes) != refused, nil
		}))
	}
	f.equal("a condition that is always true", check(9, ""), "true <nil>")
	f.equal("the sizes of the values", seen, "[[1 1 0 1] [0 5000 0 1] [1 1 2 1] [0 5000 2 1]]")
	f.equal("a condition that is false once", check(9, "[1 1 2 1]"), "false <nil>")
	f.equal("an operation that precedes an intent", check(7, ""), fmt.Sprint(false, mvcc.ErrOrder))
}
