package coord

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"kahuna/internal/cluster/pace"
	"kahuna/internal/cluster/upgrade/clusterversion"
	"kahuna/internal/op"
	"kahuna/txn/commit/committest"
)

// onBothPaces runs a test on a cluster with fast disks, and on one whose syncs take 0.9 s.
func onBothPaces(t *testing.T, test func(t *testing.T, c *Coordinator, slow bool)) {
	for slow, sync := range map[bool]time.Duration{false: time.Millisecond, true: 900 * time.Millisecond} {
		synctest.Test(t, func(t *testing.T) {
			s := &scriptedRouter{Router: committest.NewRouter(nil), version: clusterversion.New(op.Newest)}
			s.Pace().Set(pace.Reading{Sync: sync})
			c := New(s, DefaultOptions())
			defer c.Close()
			test(t, c, slow)
		})
	}
}

// slowCommit is the time for three writes with such syncs.
const slowCommit = 13500 * time.Millisecond

// The intents of a failed coordinator block their keys until the deadline, so only a slow cluster may have a late one.
func TestDeadlineOfACommit(t *testing.T) {
	onBothPaces(t, func(t *testing.T, c *Coordinator, slow bool) {
		direct, _ := c.directTxn(t.Context(), false)
		x, _ := c.begin(t.Context())
		buffered, _ := x.timeLimits(t.Context())
		for _, timeout := range []time.Duration{direct.Timeout, buffered.Timeout} {
			if slow && timeout < slowCommit || !slow && timeout > 2100*time.Millisecond {
				t.Errorf("slow %v: a commit has %v", slow, timeout)
			}
		}
	})
}

func TestOwnDiskLengthensNoTimeThatOthersWaitOut(t *testing.T) {
	onBothPaces(t, func(t *testing.T, c *Coordinator, _ bool) {
		times := func() [4]time.Duration {
			direct, _ := c.directTxn(t.Context(), false)
			x, _ := c.begin(t.Context())
			buffered, _ := x.timeLimits(t.Context())
			return [...]time.Duration{direct.Timeout, buffered.Timeout, c.defaultTimeout(true), (&lockSet{t: x}).grace()}
		}
		want := times()
		c.router.Pace().OwnSync = func() time.Duration { return time.Hour }
		if got := times(); got != want {
			t.Errorf("a hung disk has changed the times from %v to %v", want, got)
		}
	})
}

func TestSlowCommitIsNoOutageOnASlowCluster(t *testing.T) {
	onBothPaces(t, func(t *testing.T, c *Coordinator, slow bool) {
		defer c.outage.watch()()
		time.Sleep(slowCommit)
		early := c.outage.suspected()
		time.Sleep(slowCommit)
		if late := c.outage.suspected(); early == slow || !late {
			t.Errorf("slow %v: the suspicion is %v, and later %v", slow, early, late)
		}
	})
}

func TestOnlyTheDefaultTimeoutGrowsOnASlowCluster(t *testing.T) {
	onBothPaces(t, func(t *testing.T, c *Coordinator, slow bool) {
		for timeout, expires := range map[time.Duration]bool{0: !slow, 5 * time.Second: true} {
			x, _ := c.Begin(t.Context(), BeginOptions{Timeout: timeout})
			time.Sleep(slowCommit)
			if _, err := x.Commit(t.Context()); errors.Is(err, ErrTimedOut) != expires {
				t.Errorf("slow %v, timeout %v: the commit returned %v", slow, timeout, err)
			}
		}
	})
}

// The estimates lag, so a transaction can begin on a slow cluster with the timeout of a fast one.
func TestDefaultTimeoutFollowsASlowdown(t *testing.T) {
	for _, test := range []struct {
		timeout, ownSync, slowFor time.Duration
		expires                   bool
	}{
		{ownSync: time.Second, slowFor: time.Minute},
		{ownSync: time.Second, slowFor: 7 * time.Second, expires: true},
		{ownSync: time.Second, slowFor: time.Minute, timeout: 5 * time.Second, expires: true},
		{slowFor: time.Minute, expires: true}, // The slowdown begins after the transaction.
	} {
		onBothPaces(t, func(t *testing.T, c *Coordinator, _ bool) {
			meter := c.router.Pace()
			meter.OwnSync = func() time.Duration { return test.ownSync }
			meter.Set(pace.Reading{})
			x, err := c.Begin(t.Context(), BeginOptions{Pessimistic: true, Timeout: test.timeout})
			if err != nil {
				t.Fatal(err)
			}
			meter.Set(pace.Reading{Sync: 900 * time.Millisecond})
			time.AfterFunc(test.slowFor, func() { meter.Set(pace.Reading{}) })
			time.Sleep(10 * time.Second)
			if _, err := x.Commit(t.Context()); errors.Is(err, ErrTimedOut) != test.expires {
				t.Errorf("%+v: the commit returned %v", test, err)
			}
		})
	}
}
