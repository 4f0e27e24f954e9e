package op

// EndCause says how a hold or a lease ended. The numbers are stored.
type EndCause byte

const (
	EndUnknown EndCause = 0 // it ended before cluster version 3
	EndUnlock  EndCause = 1 // its owner released or converted it
	EndExpiry  EndCause = 2 // its own time or that of its lease ran out
	EndBreak   EndCause = 3
	EndRevoke  EndCause = 4 // its lease was revoked
)

// String returns the word that LOCKHISTORY shows, or "" if the cause is unknown.
func (c EndCause) String() string {
	switch c {
	case EndUnlock:
		return "unlock"
	case EndExpiry:
		return "expiry"
	case EndBreak:
		return "break"
	case EndRevoke:
		return "revoke"
	}
	return ""
}

// At returns the cause that may be stored or sent at a cluster version.
func (c EndCause) At(v ClusterVersion) EndCause {
	if v < V3 {
		return EndUnknown
	}
	return c
}
