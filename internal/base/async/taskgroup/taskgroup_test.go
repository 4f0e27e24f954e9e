package taskgroup

import (
	"testing"
	"testing/synctest"
)

// Wait also waits for goroutines that start after it began.
func TestGoDuringWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var all Group
		all.Wait() // Returns at once.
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
