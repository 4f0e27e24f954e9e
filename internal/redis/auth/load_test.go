package auth

import (
	"testing"
	"testing/synctest"
	"time"

	"kahuna/internal/cluster/meta"
	"kahuna/internal/redis/acl"
)

// slowStore is a mapStore whose checkpoints take some time.
type slowStore struct {
	mapStore
	checkpoint time.Duration
}

func (s *slowStore) LocalDurable(prefix string) ([]meta.Entry, error) {
	time.Sleep(s.checkpoint)
	return s.Local(prefix)
}

func TestChangeTakesEffectOnceItIsDurable(t *testing.T) {
	for _, c := range []struct {
		name             string
		applied          bool // the local replica gets the change
		checkpoint, want time.Duration
	}{
		{"a fast disk", true, localApplyTimeout / 2, localApplyTimeout / 2},
		{"a slow disk", true, 5 * localApplyTimeout / 2, 5 * localApplyTimeout / 2},
		{"a node that is cut off", false, 0, localApplyTimeout},
	} {
		synctest.Test(t, func(t *testing.T) {
			var s *Service
			announced := false
			beforeLoad := func(user *acl.User, stored bool) {
				announced = stored && !user.Open() && s.Users.Default().User().Open()
			}
			store := &slowStore{mapStore{entries: map[string]meta.Entry{}}, c.checkpoint}
			deps := Deps{Catalog: acl.NewCatalog(nil, nil), After: time.After, Rand: func() uint64 { return 1 }, OnLoad: func(bool) {}}
			s = New(Options{Store: store, BeforeLoad: beforeLoad}, deps)
			store.onPut = func() {
				if c.applied {
					go s.Load()
				}
			}
			began := time.Now()
			if err := s.SetPassword(t.Context(), "secret"); err != nil {
				t.Fatal(err)
			}
			took, inEffect := time.Since(began), !s.Users.Default().User().Open()
			if took != c.want || inEffect != c.applied || announced != c.applied {
				t.Errorf("%s: the change took %v, want %v; in effect: %v, announced before that: %v", c.name, took, c.want, inEffect, announced)
			}
		})
	}
}
