package checker

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"kahuna/internal/op"
)

// Account is the state of an account. Version increases with every change of the account: it is
// the key's revision, or a count of all transfers.
type Account struct{ Balance, Version int64 }

// Balances is what one transaction saw of accounts whose balances sum to zero.
type Balances struct {
	Call, Return time.Duration
	// At is the timestamp of the snapshot, or 0 if it is unknown.
	At op.Timestamp
	// Fresh means that the transaction must see everything that returned before Call.
	Fresh bool
	// Transfer means that Accounts holds only the accounts that the transaction changed, with their
	// new state. Otherwise it holds all accounts.
	Transfer bool
	Accounts map[int]Account
}

// Bank checks that every read sums to zero, that one version of an account has one balance, that
// reads at one timestamp agree, and that versions decrease neither with timestamps nor in real
// time.
func Bank(all []Balances) (found []string) {
	fail := func(format string, args ...any) { found = append(found, "bank: "+fmt.Sprintf(format, args...)) }

	balances := map[[2]int64]int64{} // by account and version
	for _, b := range all {
		var sum int64
		for i, a := range b.Accounts {
			sum += a.Balance
			version := [2]int64{int64(i), a.Version}
			if old, seen := balances[version]; seen && old != a.Balance {
				fail("version %d of account %d had the balances %d and %d: %+v", a.Version, i, old, a.Balance, b)
			}
			balances[version] = a.Balance
		}
		if sum != 0 && !b.Transfer {
			fail("the balances sum to %d: %+v", sum, b)
		}
	}

	snapshots := slices.DeleteFunc(slices.Clone(all), func(b Balances) bool { return b.At == 0 })
	slices.SortStableFunc(snapshots, func(a, b Balances) int { return cmp.Compare(a.At, b.At) })
	for k := 1; k < len(snapshots); k++ {
		a, b := snapshots[k-1], snapshots[k]
		if a.At == b.At && !maps.Equal(a.Accounts, b.Accounts) {
			fail("a snapshot changed: %+v, %+v", a, b)
		}
		for i := range b.Accounts {
			if b.Accounts[i].Version < a.Accounts[i].Version {
				fail("a later snapshot has an earlier version of account %d: %+v, %+v", i, a, b)
			}
		}
	}

	newest := map[int]int64{}
	inRealTime(all, func(b Balances) span { return span{b.Call, b.Return} }, func(b Balances) {
		for i, a := range b.Accounts {
			newest[i] = max(newest[i], a.Version)
		}
	}, func(b Balances) {
		for i, a := range b.Accounts {
			if b.Fresh && a.Version < newest[i] || b.Transfer && a.Version <= newest[i] {
				fail("stale transaction: version %d of account %d was returned before: %+v", newest[i], i, b)
			}
		}
	})
	return found
}

// TransferCounts checks the final revision of each account. Every acknowledged transfer changed it
// exactly once, and every transfer with an unknown outcome at most once.
func TransferCounts(final map[int]Account, acked, unknown []int64) (found []string) {
	for i := range acked {
		if rev := final[i].Version; rev < acked[i] || rev > acked[i]+unknown[i] {
			found = append(found, fmt.Sprintf("bank: account %d changed %d times, with %d acknowledged and %d unknown transfers",
				i, rev, acked[i], unknown[i]))
		}
	}
	return found
}
