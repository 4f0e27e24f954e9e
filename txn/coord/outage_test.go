package coord_test

import (
	"fmt"
	"sync"
	"testing"
	"time"

	"kahuna/internal/cluster/clustertest"
	"kahuna/internal/cluster/router"
	"kahuna/txn/coord"
)

// Pipelines that a slow job holds up keep sharing commits. Alone they would form a queue for the latches, which would
// hold up every later shared commit.
func TestPipelinesKeepSharingBehindASlowJob(t *testing.T) {
	withSharers(t, func(w *sharers) {
		const clients = 18
		var slow sync.WaitGroup
		w.coords[0].Contend("a")
		slow.Go(func() {
			if _, err := w.submit(w.t.Context(), 0, 2, "a b !slow"); err != nil {
				t.Error(err)
			}
		})
		time.Sleep(time.Second / 2)
		w.each(clients, 1, func(i int) error {
			time.Sleep(time.Duration(i) * 100 * time.Millisecond)
			w.coords[i%3].Contend("b")
			words := fmt.Sprint("{a}", i, " b")
			if replies, err := w.pipeline(i, words, words); len(replies) != 2 || err != nil {
				return fmt.Errorf("a pipeline has %d replies and the error %v", len(replies), err)
			}
			return nil
		})
		slow.Wait()
		w.expectSteps("b", 2*clients+1)
		for node, c := range w.coords {
			if s := c.Stats(); s.Shared != 2*clients/3 {
				t.Errorf("the counters of node %d are %+v", node, s)
			}
		}
	})
}

// A node loses its peers while its clients wait in the queues, and others arrive later. Each gets its errors after
// about one request timeout.
func TestCommandsWithoutAMajority(t *testing.T) {
	const limit = router.DefaultTimeout + 2500*time.Millisecond
	calls := []func(w *sharers, node int) error{
		func(w *sharers, node int) error {
			_, err := w.submit(w.t.Context(), node, 2, "a b")
			return err
		},
		func(w *sharers, node int) error {
			_, err := w.pipeline(node, "a b", "a b", "a b")
			return err
		},
		func(w *sharers, node int) error {
			return pipelined(w.coords[node], new(coord.Pipeline), increments(8, "{a}plain", "{b}plain")...)[15].Err
		},
	}
	for offset := range 2 {
		withSharers(t, func(w *sharers) {
			node := (w.home + offset) % 3
			began := time.Now()
			time.AfterFunc(time.Second, func() { w.c.Net.Isolate(clustertest.Address(node)) })
			defer w.c.Net.Heal()
			w.each(12, 1, func(i int) error {
				time.Sleep(time.Duration(i) * 150 * time.Millisecond)
				for failures := 0; failures < 2; time.Sleep(200 * time.Millisecond) {
					w.coords[node].Contend("a")
					asked := time.Now()
					err := calls[i%3](w, node)
					if took := time.Since(asked); took > limit || err == nil && asked.Sub(began) > time.Second {
						return fmt.Errorf("offset %d: call %d at %v has ended after %v with %v", offset, i%3, asked.Sub(began), took, err)
					}
					if err != nil {
						failures++
					}
				}
				return nil
			})
		})
	}
}
