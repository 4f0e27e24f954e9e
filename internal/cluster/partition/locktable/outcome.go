package locktable

import "kahuna/internal/op"

// Outcome says why a wait has ended without a write. Nodes exchange it in the flags of an op.Result.
type Outcome uint8

const (
	TimedOut   Outcome = iota // The waiter's time at the leader is over.
	Superseded                // The owner has since requested the lock in another mode.
	WokenEarly                // The waiter's turn is near, so it can prepare its write.
	Woken                     // It is the waiter's turn.
	Failed                    // The result's status says why.
)

// IsWakeUp reports whether o is Woken or WokenEarly.
func (o Outcome) IsWakeUp() bool { return o == Woken || o == WokenEarly }

// Result encodes any outcome but Failed.
func (o Outcome) Result() op.Result {
	return op.Result{Done: o.IsWakeUp(), Found: o == Woken || o == Superseded}
}

// OutcomeOf decodes a result.
func OutcomeOf(res *op.Result) Outcome {
	switch {
	case res.Status != op.OK:
		return Failed
	case res.Done && res.Found:
		return Woken
	case res.Done:
		return WokenEarly
	case res.Found:
		return Superseded
	}
	return TimedOut
}
