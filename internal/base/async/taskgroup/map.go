package taskgroup

import (
	"sync"

	"golang.org/x/sync/errgroup"
)

// Map calls f for all items concurrently, and returns the results in the order of the items.
func Map[T, R any](items []T, f func(T) R) []R {
	if len(items) == 1 {
		return []R{f(items[0])}
	}
	results := make([]R, len(items))
	var running sync.WaitGroup
	for i, item := range items {
		running.Go(func() { results[i] = f(item) })
	}
	running.Wait()
	return results
}

// Each calls f for all items, at most limit at a time, and waits for the calls.
func Each[T any](items []T, limit int, f func(T)) {
	var running errgroup.Group
	running.SetLimit(limit)
	for _, item := range items {
		running.Go(func() error {
			f(item)
			return nil
		})
	}
	_ = running.Wait()
}
