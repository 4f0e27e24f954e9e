package op

import (
	"strings"
	"testing"
)

func TestPredictEvents(t *testing.T) {
	expiring := &Set{Expiry: Expiry{Mode: ExpiryIn, Milli: 5}}
	for _, c := range []struct {
		classes string
		want    Likelihood
		ops     []Op
	}{
		{"g", EventNever, []Op{&Set{}, &Incr{}, &AppendTo{}, &HashSet{}, &ListPush{}, &SetAdd{}, &SortedAdd{}, &StreamAdd{}}},
		{"g", EventPossible, []Op{&HashDelete{}, &ListPop{}, &ListRemove{}, &ListTrim{}, &SetRemove{}, &SetPop{}, &SortedRemove{},
			&SortedRemoveRange{}, &SortedPop{}, &Store{Type: TypeSet, Event: []byte("sinterstore")}}},
		{"g", EventUsual, []Op{&Delete{}, &Expire{}, expiring, &Restore{}}},
		{"$", EventNever, []Op{&Delete{}, &Expire{}, &HashSet{}, &HashDelete{}}},
		{"$", EventUsual, []Op{&Set{}, expiring, &Incr{}}},
		{"n", EventPossible, []Op{&Set{}, &HashSet{}}},
		{"t", EventPossible, []Op{&GroupRead{}}},
		{"g$lshztn", EventNever, []Op{&Get{}, &LockAcquire{}, &LockRelease{}, &SeqNext{}, &LeaseRenew{}}},
	} {
		filter := EventFilter(func(class byte) bool { return strings.IndexByte(c.classes, class) >= 0 })
		for _, o := range c.ops {
			if got := filter.Predict(o); got != c.want {
				t.Errorf("%T with the classes %s: got %d, want %d", o, c.classes, got, c.want)
			}
			if got := EventFilter(nil).Predict(o); got != EventNever {
				t.Errorf("%T without notifications: got %d", o, got)
			}
		}
	}
}
