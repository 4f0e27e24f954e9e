package sentinel

import (
	"slices"
	"testing"
	"time"
)

func TestMetaLeaderReplacesAMasterThatIsOutOfContact(t *testing.T) {
	withServices(t, func(f *fixture) {
		f.master.outOfContact.Store(true)
		time.Sleep(2 * checkInterval)
		f.wantMaster(f.leader, f.leader, f.third)

		f.master.outOfContact.Store(false)
		time.Sleep(2 * recoveryTime)
		f.wantMaster(f.leader, f.master, f.leader, f.third)
		for _, m := range []*member{f.master, f.leader, f.third} {
			if switches, _ := m.calls(); !slices.Equal(switches, []string{"client:0 client:1"}) {
				f.t.Errorf("%s has announced %q, want one switch", m.deps.Own.Sentinel, switches)
			}
		}
	})
}

func TestLostCallsDoNotReplaceAMasterThatAnswersPolls(t *testing.T) {
	withServices(t, func(f *fixture) {
		f.net.Freeze(f.master.id)
		time.Sleep(10 * time.Second)
		f.wantMaster(f.master, f.leader, f.third)
	})
}

func TestAwaitWaitsForContact(t *testing.T) {
	for returns, wantsRecord := range map[time.Duration]bool{awaitMax - 2*checkInterval: true, awaitMax + time.Millisecond: false} {
		withServices(t, func(f *fixture) {
			f.third.outOfContact.Store(true)
			time.Sleep(2 * checkInterval)
			time.AfterFunc(returns, func() { f.third.outOfContact.Store(false) })
			if r := f.third.Await(f.t.Context()); (r != nil) != wantsRecord {
				f.t.Errorf("the contact returns after %v, and Await returned %+v", returns, r)
			}
		})
	}
}
