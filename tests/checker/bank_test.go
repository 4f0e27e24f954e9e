package checker

import (
	"slices"
	"testing"
	"time"

	"kahuna/internal/op"
)

func TestBankWithRevisions(t *testing.T) {
	read := func(call, end time.Duration, at op.Timestamp, fresh bool, a, b Account) Balances {
		return Balances{Call: call, Return: end, At: at, Fresh: fresh, Accounts: map[int]Account{0: a, 1: b}}
	}
	good := []Balances{
		read(1, 2, 0, true, Account{}, Account{}),
		read(3, 4, 10, true, Account{-5, 1}, Account{5, 1}),
		read(5, 6, 20, true, Account{-6, 2}, Account{6, 2}),
		read(7, 8, 10, false, Account{-5, 1}, Account{5, 1}),
		read(5, 9, 15, true, Account{-5, 1}, Account{5, 1}),
	}
	expect(t, Bank(good), "")
	for want, bad := range map[string]Balances{
		"sum to 1":             read(9, 10, 0, false, Account{-5, 1}, Account{6, 2}),
		"a snapshot changed":   read(9, 10, 10, false, Account{-6, 2}, Account{6, 2}),
		"an earlier version":   read(9, 10, 30, false, Account{-5, 1}, Account{5, 1}),
		"stale transaction":    read(9, 10, 0, true, Account{-5, 1}, Account{5, 1}),
		"version 2 of account": read(9, 10, 0, false, Account{-7, 2}, Account{7, 2}),
	} {
		expect(t, Bank(append(slices.Clip(good), bad)), want)
	}
}

func TestBankWithTransferCount(t *testing.T) {
	// Two balances make a transfer, and three a read of all accounts.
	txn := func(call, end time.Duration, count int64, balances map[int]int64) Balances {
		b := Balances{Call: call, Return: end, Fresh: true, Transfer: len(balances) == 2, Accounts: map[int]Account{}}
		for i, n := range balances {
			b.Accounts[i] = Account{n, count}
		}
		return b
	}
	good := []Balances{
		txn(1, 2, 1, map[int]int64{0: -5, 1: 5}),
		txn(3, 4, 1, map[int]int64{0: -5, 1: 5, 2: 0}),
		txn(3, 6, 2, map[int]int64{1: 4, 2: 1}),
		txn(5, 6, 2, map[int]int64{0: -5, 1: 4, 2: 1}),
	}
	expect(t, Bank(good), "")
	for name, c := range map[string]struct {
		bad  Balances
		want string
	}{
		"half a transfer":          {txn(3, 9, 3, map[int]int64{0: -6, 1: 4, 2: 1}), "sum to -1"},
		"diverging state":          {txn(3, 9, 2, map[int]int64{0: -6, 1: 5, 2: 1}), "had the balances"},
		"stale read":               {txn(7, 9, 1, map[int]int64{0: -5, 1: 5, 2: 0}), "stale transaction"},
		"transfer in the past":     {txn(7, 9, 2, map[int]int64{1: 4, 2: 1}), "stale transaction"},
		"duplicate transfer count": {txn(3, 9, 2, map[int]int64{0: -4, 2: 0}), "had the balances"},
	} {
		t.Run(name, func(t *testing.T) { expect(t, Bank(append(slices.Clip(good), c.bad)), c.want) })
	}
}

func TestTransferCounts(t *testing.T) {
	check := func(a, b int64) []string {
		return TransferCounts(map[int]Account{0: {Version: a}, 1: {Version: b}}, []int64{3, 3}, []int64{0, 1})
	}
	expect(t, check(3, 4), "")
	expect(t, check(2, 3), "account 0 changed 2 times")
	expect(t, check(3, 5), "account 1 changed 5 times")
}
