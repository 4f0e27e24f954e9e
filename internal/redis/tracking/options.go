package tracking

import (
	"slices"
	"strings"
)

// Options holds the options of CLIENT TRACKING ON.
type Options struct {
	Broadcast, OptIn, OptOut, NoLoop bool
	// Redirect is the ID of the client that receives the invalidations. Zero means the caller.
	Redirect int64
	// Prefixes selects the keys in broadcast mode.
	Prefixes []string
}

// These error replies match Redis.
const (
	errPrefixes        = "ERR PREFIX option requires BCAST mode to be enabled"
	errBroadcastOpt    = "ERR OPTIN and OPTOUT are not compatible with BCAST"
	errOptBoth         = "ERR You can't specify both OPTIN mode and OPTOUT mode"
	errSwitchBroadcast = "ERR You can't switch BCAST mode on/off before disabling tracking for this client, and then re-enabling it with a different mode."
	errSwitchOpt       = "ERR You can't switch OPTIN/OPTOUT mode before disabling tracking for this client, and then re-enabling it with a different mode."
)

// Conflict returns the error reply if o is inconsistent or cannot replace the client's current
// options old, and "" otherwise. old is nil if tracking is off.
func (o *Options) Conflict(old *Options) string {
	if old == nil {
		old = &Options{Broadcast: o.Broadcast}
	}
	switch {
	case !o.Broadcast && len(o.Prefixes) > 0:
		return errPrefixes
	case o.Broadcast != old.Broadcast:
		return errSwitchBroadcast
	case o.Broadcast && (o.OptIn || o.OptOut):
		return errBroadcastOpt
	case o.OptIn && o.OptOut:
		return errOptBoth
	case o.OptIn && old.OptOut, o.OptOut && old.OptIn:
		return errSwitchOpt
	}
	for i, prefix := range o.Prefixes {
		if other, found := overlaps(prefix, old.Prefixes); found {
			return "ERR Prefix '" + prefix + "' overlaps with an existing prefix '" + other + "'. Prefixes for a single client must not overlap."
		}
		if other, found := overlaps(prefix, o.Prefixes[i+1:]); found {
			return "ERR Prefix '" + prefix + "' overlaps with another provided prefix '" + other + "'. Prefixes for a single client must not overlap."
		}
	}
	return ""
}

func overlaps(prefix string, others []string) (which string, found bool) {
	i := slices.IndexFunc(others, func(other string) bool { return strings.HasPrefix(other, prefix) || strings.HasPrefix(prefix, other) })
	if i < 0 {
		return "", false
	}
	return others[i], true
}
