// Package workload defines the benchmark's workloads and a driver for each system. Every worker
// checks its replies.
package workload

import (
	"fmt"
	"slices"
	"strings"
)

// Kind is what one operation is.
type Kind int

// The kinds. Lock counts an acquire and its release as one operation; in the transactions one
// operation writes two keys.
const (
	Set           Kind = iota // write one of Keys keys
	Get                       // linearizable read of one of Keys keys
	Lock                      // acquire and release a lock of the worker
	LeasedLock                // Lock on the lease of the worker
	FencedLock                // Lock around a fenced write
	Sequence                  // next number of one counter that all workers share
	TxnOneSlot                // two keys of the worker with one hash tag
	TxnTwoSlots               // two keys of the worker in far apart hash slots
	Scan                      // read ScanKeys keys in key order
	GetExpiring               // Get of a key of the worker that has an expiry time
	Limiter                   // a script that counts a request for one of Keys keys
	Queue                     // push to a shared list, and pop from it
	Stream                    // add to a shared stream, read in a consumer group, and acknowledge
	HotMulti                  // set one of Keys keys and increment a shared counter in one MULTI
	AssertedMulti             // HotMulti with LOCKASSERT of a lock that all workers use
	HotScript                 // a script that increments two shared counters
	Invoice                   // a script that writes a new key, a shared sequence and a shared stream
	SortedSet                 // give a member of a large shared sorted set a new score
	Pessimistic               // a transaction of the contention with the workload's ID
	Recipe                    // the recipe with the workload's ID
	Put                       // write one of Keys keys through a recipe.Session
	smallPut                  // Put of a small value to a key of the worker
)

// Keys and ValueBytes describe the default store. ScanKeys is how many keys one Scan reads.
const (
	Keys       = 10_000
	ValueBytes = 128
	ScanKeys   = 100
)

// Workload is one row of the comparison.
type Workload struct {
	ID       string
	Kind     Kind
	Clients  int // connections, each with one request in flight
	Pipeline int // commands sent at once by each
}

// CrossesPartitions reports whether one request or pipeline of the workload writes to several partitions.
func (w Workload) CrossesPartitions() bool {
	return w.Pipeline > 1 || slices.Contains([]Kind{TxnTwoSlots, HotMulti, AssertedMulti, HotScript, Invoice}, w.Kind)
}

// IDs of the workloads.
const (
	IDSet          = "set"
	IDSetOne       = "set-c1"
	IDSetPiped     = "set-p16"
	IDGet          = "get"
	IDLock         = "lock"
	IDLeasedLock   = "lock-leased"
	IDFencedLock   = "lock-fenced"
	IDSequence     = "seq"
	IDTwoSlots     = "txn-2slots"
	IDOneSlot      = "txn-1slot"
	IDScan         = "scan"
	IDGetExpiring  = "get-ex"
	IDLimiter      = "limiter"
	IDQueue        = "queue"
	IDStream       = "stream"
	IDLimiterPiped = "limiter-p16"
	IDHotMulti     = "hot-multi"
	IDAsserted     = "asserted-multi"
	IDHotScript    = "hot-script"
	IDInvoice      = "invoice"
	IDSortedSet    = "zadd"
)

// All returns all workloads but those of the kinds Recipe, Pessimistic and Put. clients is the number of connections
// unless a workload fixes it.
func All(clients int) []Workload {
	return []Workload{
		{ID: IDSet, Kind: Set, Clients: clients, Pipeline: 1},
		{ID: IDSetOne, Kind: Set, Clients: 1, Pipeline: 1},
		{ID: IDSetPiped, Kind: Set, Clients: clients, Pipeline: 16},
		{ID: IDGet, Kind: Get, Clients: clients, Pipeline: 1},
		{ID: IDGetExpiring, Kind: GetExpiring, Clients: clients, Pipeline: 1},
		{ID: IDLock, Kind: Lock, Clients: clients, Pipeline: 1},
		{ID: IDLeasedLock, Kind: LeasedLock, Clients: clients, Pipeline: 1},
		{ID: IDFencedLock, Kind: FencedLock, Clients: clients, Pipeline: 1},
		{ID: IDSequence, Kind: Sequence, Clients: clients, Pipeline: 1},
		{ID: IDOneSlot, Kind: TxnOneSlot, Clients: clients, Pipeline: 1},
		{ID: IDTwoSlots, Kind: TxnTwoSlots, Clients: clients, Pipeline: 1},
		{ID: IDLimiter, Kind: Limiter, Clients: clients, Pipeline: 1},
		{ID: IDLimiterPiped, Kind: Limiter, Clients: clients, Pipeline: 16},
		{ID: IDHotMulti, Kind: HotMulti, Clients: clients, Pipeline: 1},
		{ID: IDAsserted, Kind: AssertedMulti, Clients: clients, Pipeline: 1},
		{ID: IDHotScript, Kind: HotScript, Clients: clients, Pipeline: 1},
		{ID: IDInvoice, Kind: Invoice, Clients: clients, Pipeline: 1},
		{ID: IDQueue, Kind: Queue, Clients: clients, Pipeline: 1},
		{ID: IDStream, Kind: Stream, Clients: clients, Pipeline: 1},
		{ID: IDSortedSet, Kind: SortedSet, Clients: clients, Pipeline: 1},
		{ID: IDScan, Kind: Scan, Clients: clients, Pipeline: 1},
	}
}

// IDs returns the IDs of all workloads.
func IDs() (ids []string) {
	for _, w := range slices.Concat(All(1), Recipes(1), Calls(1), Contentions()) {
		ids = append(ids, w.ID)
	}
	return append(ids, IDDiskOne, IDDiskThree, IDLogOne, IDLogThree, IDZones)
}

var titles = map[Kind]string{
	Set: "SET", Put: "write", Get: "GET", Lock: "LOCK+UNLOCK pair", Sequence: "next of a shared sequence",
	LeasedLock: "LOCK+UNLOCK on a lease", FencedLock: "LOCK+KSET IFHELD+UNLOCK",
	TxnOneSlot: "2 keys, one slot", TxnTwoSlots: "2 keys, two slots",
	Scan: "scan of 100 keys", GetExpiring: "GET of an expiring key", Limiter: "limiter script",
	Queue: "RPUSH+LPOP pair", Stream: "XADD+XREADGROUP+XACK", SortedSet: "ZADD",
	HotMulti: "MULTI with a shared counter", HotScript: "script on two hot keys", Invoice: "invoice script",
	AssertedMulti: "MULTI with a shared counter and LOCKASSERT",
}

// Title names the workload in a table.
func (w Workload) Title() string {
	switch w.Kind {
	case Recipe:
		return w.recipe().Title
	case Pessimistic:
		return w.contention().title
	}
	var b strings.Builder
	fmt.Fprintf(&b, "%s c=%d", titles[w.Kind], w.Clients)
	if w.Pipeline > 1 {
		fmt.Fprintf(&b, " P=%d", w.Pipeline)
	}
	return b.String()
}
