package router

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"
)

// A lazyTimeout ends like context.WithTimeout: with its parent, at its deadline, or when canceled.
func TestLazyTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		parent, cancel := context.WithCancel(t.Context())
		late, orphan, over := lazyTimeout{parent: parent, timeout: time.Second}, lazyTimeout{parent: parent, timeout: time.Hour}, lazyTimeout{parent: parent}
		child, drop := context.WithCancel(&late)
		defer drop()
		start := time.Now()
		if <-child.Done(); time.Since(start) != time.Second || !errors.Is(late.Err(), context.DeadlineExceeded) {
			t.Errorf("%v after %v", late.Err(), time.Since(start))
		}
		if orphan.Err() != nil {
			t.Error(orphan.Err())
		}
		cancel()
		if <-orphan.Done(); !errors.Is(orphan.Err(), context.Canceled) {
			t.Error(orphan.Err())
		}
		over.end()
		if <-over.Done(); over.Err() == nil {
			t.Error("there is no end")
		}
		late.end()
		orphan.end()
	})
}

// A goroutine that has used the context may still hold it, and must find it canceled.
func TestUsedLazyTimeoutIsNotReused(t *testing.T) {
	used := newLazyTimeout(t.Context(), time.Hour)
	used.Done()
	used.recycle()
	next := newLazyTimeout(t.Context(), time.Hour)
	defer next.end()
	if next == used || used.Err() == nil || next.Err() != nil {
		t.Errorf("the used context has the error %v, and the next one %v", used.Err(), next.Err())
	}
}
