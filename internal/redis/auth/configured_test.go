package auth

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"kahuna/internal/cluster/meta"
	"kahuna/internal/redis/acl"
)

// mapStore is a Store for one goroutine.
type mapStore struct {
	Store
	entries map[string]meta.Entry
	onPut   func()
}

func (m *mapStore) Get(_ context.Context, key string) (meta.Entry, bool, error) {
	e, found := m.entries[key]
	return e, found, nil
}

func (m *mapStore) Put(_ context.Context, key string, value []byte, ifVersion uint64) (uint64, error) {
	if m.entries[key].Version != ifVersion {
		return 0, meta.ErrVersion
	}
	m.entries[key] = meta.Entry{Key: key, Value: value, Version: ifVersion + 1}
	m.onPut()
	return ifVersion + 1, nil
}

func (m *mapStore) Local(prefix string) (found []meta.Entry, _ error) {
	for key, e := range m.entries {
		if strings.HasPrefix(key, prefix) {
			found = append(found, e)
		}
	}
	return found, nil
}

func (m *mapStore) LocalDurable(prefix string) ([]meta.Entry, error) { return m.Local(prefix) }

func TestAdopt(t *testing.T) {
	for _, c := range []struct {
		name          string
		first         string   // the setting while the rules were applied
		rules         []string // each is one ACL SETUSER default
		then          string
		valid, denied string // passwords afterwards
		err           error
	}{
		{"a first password", "", []string{"-flushall"}, "new", "new", "any", nil},
		{"a changed password", "old", []string{"-flushall"}, "new", "new", "old", nil},
		{"a restart after a command", "old", []string{"resetpass >set"}, "old", "set", "old", nil},
		{"a restart after the removal", "old", []string{"nopass"}, "old", "any", "", nil},
		{"a rotation keeps both", "old", []string{">new"}, "new", "old", "any", nil},
		{"outdated settings", "new", []string{">old", "<old"}, "old", "new", "old", errReplaced},
		{"a joining node", "old", []string{"-flushall"}, "typo", "old", "typo", errNewcomer},
		{"a joining node with outdated settings", "new", []string{">old", "<old"}, "old", "new", "old", nil},
		{"a joining node of an opened cluster", "new", []string{">old", "nopass"}, "old", "any", "", errReplaced},
		{"a former password that is valid again", "new", []string{">old", "<old", ">old"}, "old", "old", "any", nil},
	} {
		store := &mapStore{entries: map[string]meta.Entry{}}
		catalog := acl.NewCatalog(nil, []acl.Command{{Name: "flushall"}})
		s := New(Options{Store: store, Password: c.first}, Deps{Catalog: catalog, After: time.After, Rand: func() uint64 { return 1 }, OnLoad: func(bool) {}})
		store.onPut = func() { _ = s.Load() }
		for _, rules := range c.rules {
			if err := s.SetUser(t.Context(), acl.Default, strings.Fields(rules)); err != nil {
				t.Fatal(c.name, err)
			}
		}
		s.Configure(c.then)
		if err := s.Adopt(t.Context(), c.first != c.then, strings.HasPrefix(c.name, "a joining node")); !errors.Is(err, c.err) {
			t.Errorf("%s: got %v, want %v", c.name, err, c.err)
		}
		user := s.Users.Default().User()
		if !user.Authenticate([]byte(c.valid)) || c.denied != "" && user.Authenticate([]byte(c.denied)) {
			t.Errorf("%s: the user is %q, want it to accept %q and not %q", c.name, user.Rules(), c.valid, c.denied)
		}
	}
}

// Release 1.9.0 declared a password without adopting it, and recorded no replaced ones.
func TestAdoptAfterAnUpgrade(t *testing.T) {
	for rules, want := range map[string]string{"on nopass": "setting", "on " + acl.HashPassword("set"): "set"} {
		store := &mapStore{entries: map[string]meta.Entry{KeyPrefix + acl.Default: {Key: KeyPrefix + acl.Default, Value: encodeUser(1, rules), Version: 1}}}
		s := New(Options{Store: store, Password: "setting"}, Deps{Catalog: acl.NewCatalog(nil, nil), After: time.After, OnLoad: func(bool) {}})
		store.onPut = func() { _ = s.Load() }
		if err := errors.Join(s.Load(), s.Adopt(t.Context(), false, false)); err != nil {
			t.Fatal(err)
		}
		if user := s.Users.Default().User(); len(user.Digests()) != 1 || !user.HasDigest(acl.Digest(want)) {
			t.Errorf("the user %q became %q, want only the password %q", rules, user.Rules(), want)
		}
		if err := s.Adopt(t.Context(), true, true); err != nil {
			t.Errorf("after %q and a restore with the same setting: %v", rules, err)
		}
	}
}
