package taskgroup

import (
	"testing"
	"testing/synctest"
)

// A wait lasts as long as something runs, also what was started after it began.
func TestTasksMayBeStartedWhileSomebodyWaits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var all Group
		all.Wait() // for nothing
		first, second, waited := make(chan struct{}), make(chan struct{}), make(chan struct{})
		all.Go(func() { <-first })
		for range 2 {
			go func() {
				all.Wait()
				waited <- struct{}{}
			}()
		}
		synctest.Wait()
		all.Go(func() { <-second })
		close(first)
		synctest.Wait()
		select {
		case <-waited:
			t.Fatal("the wait is over, and one still runs")
		default:
		}
		close(second)
		<-waited
		<-waited
	})
}
