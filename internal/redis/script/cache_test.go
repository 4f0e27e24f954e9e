package script

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

// slowStore takes a second for a save.
type slowStore struct {
	Store
	saved []string
}

func (*slowStore) Use(context.Context, string) {}

func (s *slowStore) Save(_ context.Context, _, body string) error {
	time.Sleep(time.Second)
	s.saved = append(s.saved, body)
	return nil
}

func TestScriptDoesNotWaitForTheSaveOfAnother(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := &slowStore{}
		c := NewCache(New(Options{Now: time.Now}), store, 0)
		eval := func(s *Script) time.Duration {
			began := time.Now()
			if err := c.SaveDuring(t.Context(), s, func() error { return nil }); err != nil {
				t.Error(err)
			}
			return time.Since(began)
		}
		first, second := &Script{Body: "first"}, &Script{Body: "second"}
		go eval(first)
		synctest.Wait()
		if took := eval(second); took > 0 {
			t.Errorf("the second script waited for %v", took)
		}
		time.Sleep(2 * time.Second)
		synctest.Wait()
		eval(second)
		eval(first)
		if !slices.Equal(store.saved, []string{"first", "second"}) {
			t.Errorf("saved %q", store.saved)
		}
	})
}
