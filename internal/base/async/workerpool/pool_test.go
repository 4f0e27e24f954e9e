package workerpool

import (
	"sync"
	"testing"
	"testing/synctest"
)

// Any number of jobs run concurrently, and an idle goroutine takes the next job.
func TestJobsRunConcurrently(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const jobs = 2 * idleMax
		ended := make(chan struct{})
		var under sync.WaitGroup
		under.Add(jobs)
		done := 0
		slot := make(chan struct{}, 1)
		c := New(ended, func(meets bool) {
			if meets {
				under.Done()
				under.Wait() // for all others
			}
			slot <- struct{}{}
			done++
			<-slot
		})
		for range jobs {
			c.Go(true)
		}
		synctest.Wait()
		if done != jobs || c.idle.Load() != idleMax {
			t.Fatalf("%d of %d jobs are done, and %d goroutines wait", done, jobs, c.idle.Load())
		}
		c.Go(false)
		synctest.Wait()
		if done != jobs+1 || c.idle.Load() != idleMax {
			t.Errorf("%d jobs are done, and %d goroutines wait", done, c.idle.Load())
		}
		close(ended)
		c.Wait()
	})
}
