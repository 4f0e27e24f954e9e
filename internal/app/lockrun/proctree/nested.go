package proctree

import "syscall"

// A job can run another `kahuna lock`, possibly of another release. The two guardians must agree on these values.
const (
	// GuardianName is the guardian's name in the process list. `pkill -9 kahuna` must not match it.
	GuardianName = "job-guardian"
	// HelperEnviron is the whole environment of a guardian or a witness, by which an outer guardian recognizes them.
	HelperEnviron = "KAHUNA_LOCK_HELPER=1"
	// OuterLoss tells a nested guardian that an outer lock was lost. That guardian then terminates its job's other
	// groups itself, so that none gets SIGTERM twice. A Go program that does not expect this signal ignores it.
	OuterLoss = syscall.SIGALRM
)
