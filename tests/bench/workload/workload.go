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
	Set         Kind = iota // write 128 bytes to one of Keys keys
	Get                     // linearizable read of one of Keys keys
	CAS                     // compare-and-set on a key of the worker
	Lock                    // acquire and release a lock of the worker
	Sequence                // next number of one counter that all workers share
	TxnOneSlot              // two keys of the worker with one hash tag
	TxnTwoSlots             // two keys of the worker in far apart hash slots
	LockHot                 // wait for the lock that all workers share, and release it
	Snapshot                // read one of Keys keys as of a timestamp that is past
	Scan                    // read ScanKeys keys in key order
	SetAndScan              // Set, while the first worker goes through all keys at one timestamp, again and again
	SetExpiring             // Set that renews the expiry time of a key of the worker
	GetExpiring             // Get of a key of the worker that has an expiry time
	Limiter                 // a script that counts a request for one of Keys keys
	Queue                   // push to a shared list, and pop from it
	BlockedPop              // wait for the element that all workers share, and put it back
	Stream                  // add to a shared stream, read in a consumer group, and acknowledge
	HotMulti                // set one of Keys keys and increment a shared counter in one MULTI
	HotScript               // a script that increments two shared counters
	Invoice                 // a script that writes a new key, a shared sequence and a shared stream
	SortedSet               // give a member of a large shared sorted set a new score
	Recipe                  // the recipe with the workload's ID
)

// Keys is how many keys Set and Get use by default; ValueBytes is the size of every value but where a
// workload says otherwise; ScanKeys is how many keys one Scan reads.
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
	Value    int // bytes of a value that is written; 0: ValueBytes
}

// valueBytes is the size of the values that the workload writes.
func (w Workload) valueBytes() int {
	if w.Value > 0 {
		return w.Value
	}
	return ValueBytes
}

// IDs of the workloads.
const (
	IDSet          = "set"
	IDSetOne       = "set-c1"
	IDSetPiped     = "set-p16"
	IDGet          = "get"
	IDLock         = "lock"
	IDSequence     = "seq"
	IDTwoSlots     = "txn-2slots"
	IDTwoOne       = "txn-2slots-c1"
	IDOneSlot      = "txn-1slot"
	IDLockHot      = "lock-hot"
	IDScan         = "scan"
	IDSnapshot     = "snapshot"
	IDSetAndScan   = "set-scan"
	IDSetExpiring  = "set-ex-p16"
	IDGetExpiring  = "get-ex"
	IDLimiter      = "limiter"
	IDQueue        = "queue"
	IDStream       = "stream"
	IDLimiterPiped = "limiter-p16"
	IDHotMulti     = "hot-multi"
	IDHotScript    = "hot-script"
	IDInvoice      = "invoice"
	IDSortedSet    = "zadd"
)

// All returns all workloads but the recipes. clients is the number of connections unless a workload fixes it.
func All(clients int) []Workload {
	return []Workload{
		{ID: IDSet, Kind: Set, Clients: clients, Pipeline: 1},
		{ID: IDSetOne, Kind: Set, Clients: 1, Pipeline: 1},
		{ID: "set-c200", Kind: Set, Clients: 200, Pipeline: 1},
		{ID: "set-c500", Kind: Set, Clients: 500, Pipeline: 1},
		{ID: IDSetPiped, Kind: Set, Clients: clients, Pipeline: 16},
		{ID: IDSetExpiring, Kind: SetExpiring, Clients: clients, Pipeline: 16},
		{ID: "set-p64", Kind: Set, Clients: clients, Pipeline: 64},
		{ID: "set-4k", Kind: Set, Clients: clients, Pipeline: 1, Value: 4 << 10},
		{ID: "set-64k", Kind: Set, Clients: clients, Pipeline: 1, Value: 64 << 10},
		{ID: IDGet, Kind: Get, Clients: clients, Pipeline: 1},
		{ID: IDGetExpiring, Kind: GetExpiring, Clients: clients, Pipeline: 1},
		{ID: "get-c1", Kind: Get, Clients: 1, Pipeline: 1},
		{ID: "get-c500", Kind: Get, Clients: 500, Pipeline: 1},
		{ID: "get-p16", Kind: Get, Clients: clients, Pipeline: 16},
		{ID: "cas", Kind: CAS, Clients: clients, Pipeline: 1},
		{ID: IDLock, Kind: Lock, Clients: clients, Pipeline: 1},
		{ID: IDLockHot, Kind: LockHot, Clients: clients, Pipeline: 1},
		{ID: IDSequence, Kind: Sequence, Clients: clients, Pipeline: 1},
		{ID: IDOneSlot, Kind: TxnOneSlot, Clients: clients, Pipeline: 1},
		{ID: IDTwoSlots, Kind: TxnTwoSlots, Clients: clients, Pipeline: 1},
		{ID: IDTwoOne, Kind: TxnTwoSlots, Clients: 1, Pipeline: 1},
		{ID: IDLimiter, Kind: Limiter, Clients: clients, Pipeline: 1},
		{ID: IDLimiterPiped, Kind: Limiter, Clients: clients, Pipeline: 16},
		{ID: IDHotMulti, Kind: HotMulti, Clients: clients, Pipeline: 1},
		{ID: IDHotScript, Kind: HotScript, Clients: clients, Pipeline: 1},
		{ID: IDInvoice, Kind: Invoice, Clients: clients, Pipeline: 1},
		{ID: IDQueue, Kind: Queue, Clients: clients, Pipeline: 1},
		{ID: "pop-blocked", Kind: BlockedPop, Clients: clients, Pipeline: 1},
		{ID: IDStream, Kind: Stream, Clients: clients, Pipeline: 1},
		{ID: IDSortedSet, Kind: SortedSet, Clients: clients, Pipeline: 1},
		{ID: IDSnapshot, Kind: Snapshot, Clients: clients, Pipeline: 1},
		{ID: IDScan, Kind: Scan, Clients: clients, Pipeline: 1},
		{ID: IDSetAndScan, Kind: SetAndScan, Clients: clients + 1, Pipeline: 1},
	}
}

// IDs returns the IDs of all workloads.
func IDs() (ids []string) {
	for _, w := range slices.Concat(All(1), Recipes(1)) {
		ids = append(ids, w.ID)
	}
	return ids
}

var titles = map[Kind]string{
	Set: "SET", Get: "GET", CAS: "compare-and-set", Lock: "LOCK+UNLOCK pair", LockHot: "contended lock", Sequence: "next of a shared sequence",
	TxnOneSlot: "2 keys, one slot", TxnTwoSlots: "2 keys, two slots",
	Snapshot: "historical GET", Scan: "scan of 100 keys", SetAndScan: "SET during a full scan",
	SetExpiring: "SET EX", GetExpiring: "GET of an expiring key", Limiter: "limiter script",
	Queue: "RPUSH+LPOP pair", BlockedPop: "blocked pop", Stream: "XADD+XREADGROUP+XACK", SortedSet: "ZADD",
	HotMulti: "MULTI with a shared counter", HotScript: "script on two hot keys", Invoice: "invoice script",
}

// Title names the workload in a table.
func (w Workload) Title() string {
	if w.Kind == Recipe {
		return w.recipe().Title
	}
	var b strings.Builder
	fmt.Fprintf(&b, "%s c=%d", titles[w.Kind], w.Clients)
	if w.Pipeline > 1 {
		fmt.Fprintf(&b, " P=%d", w.Pipeline)
	}
	if w.Value > 0 {
		fmt.Fprintf(&b, " %d KiB", w.Value>>10)
	}
	return b.String()
}
