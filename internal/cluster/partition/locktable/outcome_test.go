package locktable

import (
	"reflect"
	"testing"

	"kahuna/internal/op"
)

// Nodes of different releases exchange these flags.
func TestOutcomeEncoding(t *testing.T) {
	for o, res := range map[Outcome]op.Result{
		TimedOut: {}, Superseded: {Found: true}, WokenEarly: {Done: true}, Woken: {Done: true, Found: true}, Failed: {Status: op.Again},
	} {
		if OutcomeOf(&res) != o || o != Failed && !reflect.DeepEqual(o.Result(), res) {
			t.Errorf("outcome %d is encoded as %+v, and %+v is decoded as %d", o, o.Result(), res, OutcomeOf(&res))
		}
	}
}
