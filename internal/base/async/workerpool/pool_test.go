package workerpool

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"
)

// Any number of jobs run concurrently, and an idle goroutine takes the next job.
func TestJobsRunConcurrently(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const jobs = 2 * idleMax
		ctx, cancel := context.WithCancel(t.Context())
		var under sync.WaitGroup
		under.Add(jobs)
		done := 0
		slot := make(chan struct{}, 1)
		c := New(ctx, func(meets bool) {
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
		if done != jobs || len(c.idle) != idleMax {
			t.Fatalf("%d of %d jobs are done, and %d goroutines wait", done, jobs, len(c.idle))
		}
		c.Go(false)
		synctest.Wait()
		if done != jobs+1 || len(c.idle) != idleMax {
			t.Errorf("%d jobs are done, and %d goroutines wait", done, len(c.idle))
		}
		cancel()
		c.Wait()
		c.Go(false)
		c.Wait()
		if done != jobs+2 {
			t.Error("a job did not run after the context had ended")
		}
	})
}
