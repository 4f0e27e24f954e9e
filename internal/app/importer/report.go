package importer

// Report is the result of an import.
type Report struct {
	// Total is the number of keys that the source had at the start, or 0 if it does not say.
	Total int64
	// Copied counts the copied keys by type, and Elements the elements of the collections among them.
	Copied   map[string]int64
	Elements int64
	// Skipped holds the keys that were not copied, by reason.
	Skipped map[string]*Keys
	// Unstable are copied collections that changed during every attempt to read them.
	Unstable Keys
	// Failed counts the skipped keys that Kahuna could hold, and the unstable collections that may
	// lack elements. It is 0 after a complete import.
	Failed int64
	// Warnings counts what does not work in Kahuna as it did at the source, and what may be missing.
	Warnings map[string]*Keys
	// ClusterNode is set if only one master of a cluster was copied.
	ClusterNode bool
	// Slots is the number of slots of the copied masters of a cluster, or 0 if it is unknown.
	Slots int
}

// Reasons for skipping a key that do not count as Failed.
const (
	reasonGone     = "expired or deleted during the import"
	reasonReplaced = "replaced by another type during the import"
	reasonTooLarge = "a value is larger than value-bytes-max"
	reasonName     = "the name is empty or larger than name-bytes-max"
)

const (
	warningFieldExpiry = "hashes whose fields have lost their expiry times"
	warningFunctions   = "function libraries that were not copied, because Kahuna has no FCALL"
	warningHyperLogLog = "HyperLogLogs that are now plain strings, because Kahuna has no PFADD or PFCOUNT"
	warningEvicted     = "keys that the source has evicted during the import"
	warningShrunk      = "keys that the source has lost during the import, possibly by eviction, which only INFO would show"
	warningSlots       = "masters whose slots were not checked for migrations, because they refuse CLUSTER NODES"
	warningGeo         = "sorted sets whose scores look like GEO positions, for which Kahuna has no commands"
)

// reasonsMax limits the reasons in a report, because an error reply may quote a name.
const reasonsMax = 50

// Keys is a number of keys, and the name of the first.
type Keys struct {
	Count   int64  `json:"count"`
	Example string `json:"example,omitempty"`
}

func (k *Keys) add(n int64, name string) {
	if k.Count == 0 {
		k.Example = name[:min(len(name), 100)]
	}
	k.Count += n
}

func newReport() *Report {
	return &Report{Copied: map[string]int64{}, Skipped: map[string]*Keys{}, Warnings: map[string]*Keys{}}
}

// Counts returns the numbers of keys that were copied and skipped.
func (r *Report) Counts() (copied, skipped int64) {
	for _, n := range r.Copied {
		copied += n
	}
	for _, keys := range r.Skipped {
		skipped += keys.Count
	}
	return copied, skipped
}

// Lost returns how many keys of the source are missing from the target or differ there.
func (r *Report) Lost() int64 {
	_, lost := r.Counts()
	if gone := r.Skipped[reasonGone]; gone != nil {
		lost -= gone.Count
	}
	if hashes := r.Warnings[warningFieldExpiry]; hashes != nil {
		lost += hashes.Count
	}
	return lost + r.Unstable.Count
}

// skip counts a key that is gone, or that Kahuna cannot hold with any settings.
func (r *Report) skip(reason, name string) { count(r.Skipped, reason, 1, name) }

// fail counts keys whose absence makes the import incomplete.
func (r *Report) fail(reason string, n int64, name string) {
	if len(r.Skipped) >= reasonsMax && r.Skipped[reason] == nil {
		reason = "other errors"
	}
	count(r.Skipped, reason, n, name)
	r.Failed += n
}

func (r *Report) warn(warning string, n int64, name string) { count(r.Warnings, warning, n, name) }

func count(all map[string]*Keys, text string, n int64, name string) {
	if n == 0 {
		return
	}
	if all[text] == nil {
		all[text] = &Keys{}
	}
	all[text].add(n, name)
}
