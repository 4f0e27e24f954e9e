package transport

import "errors"

// Release 94260ee learns that it was removed by reading the cluster state, which it cannot decode
// at cluster version 2. If it was removed while down and is started again after the upgrade, it
// would serve its clients indefinitely, with stale users and the rules of version 1. The members
// therefore refuse its connections.

// errRefusedV1 is the reason that such a node receives and logs.
var errRefusedV1 = errors.New("the cluster is at version 2, but the dialing node supports only version 1; " +
	"it is no longer a member, so stop it")

// memberV1 reports whether the dialer runs 94260ee and belongs to a cluster. A node that is
// about to join does not count, because the response to its join request explains the refusal.
func (h hello) memberV1() bool { return h.version.minor == 0 && h.ident.cluster != "" }
