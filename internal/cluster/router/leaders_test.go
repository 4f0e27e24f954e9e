package router

import (
	"errors"
	"testing"
	"time"
)

func TestMonitorReportsChangesOfTheLeader(t *testing.T) {
	runScripted(t, twoRanges, func(s *scripted) {
		watch := func(id uint32, node string) chan error {
			got := make(chan error, 2)
			s.Leaders().AfterChange(id, node, time.Now(), func(err error) { got <- err })
			return got
		}
		current, former, merged := watch(1, "leader"), watch(1, "former"), watch(2, "leader")
		time.Sleep(2 * DefaultTimeout)
		if len(current)+len(merged) > 0 || len(former) != 1 || <-former != nil || s.Leaders().Leader(1) != "leader" {
			s.t.Fatal("only the wait at another node than the leader must end")
		}
		s.setRanges(oneRange)
		s.deposed.Store(true)
		time.Sleep(DefaultTimeout - time.Second)
		late := watch(1, "leader")
		if len(current) > 0 || len(merged) != 1 || <-merged != nil || s.Leaders().Leader(1) != "" {
			s.t.Fatal("before the timeout, only the wait at the merged partition must end")
		}
		time.Sleep(3 * time.Second)
		if len(current) != 1 || !errors.Is(<-current, ErrClusterDown) || len(late) > 0 {
			t.Error("after the timeout, only the wait that has lasted that long must end")
		}
	})
}
