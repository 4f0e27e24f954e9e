package commands

import (
	"strings"
	"testing"
	"time"

	"kahuna/commands/command"
	"kahuna/commands/scripttest"
)

// TestUsersLikeRedis compares ACL commands with a real Redis. Redis 7.0 lists command rules in no
// fixed order, so the script compares only the effect of multiple rules.
func TestUsersLikeRedis(t *testing.T) {
	steps := scripttest.Load(t, "testdata/acl.script")
	for _, proto := range []string{"2", "3"} {
		t.Run("RESP"+proto, func(t *testing.T) {
			redis := scripttest.Dial(t, scripttest.Redis(t))
			f, docs := newFake(time.Now), &fakeUserStore{}
			o := realTimeOptions(f, f)
			o.Auth.Store = docs
			h := NewHandler(o)
			h.share = h.setShared
			docs.add(h)
			c := &client{s: h.Open(command.Conn{ID: 1})}
			if proto == "3" {
				steps = append([]scripttest.Step{{Args: []string{"HELLO", "3"}, Modifier: "any"}}, steps...)
			}
			if n := scripttest.Compare(t, steps, redis, c.call); n < 150 {
				t.Errorf("only %d commands were compared", n)
			}
		})
	}
}

// Shared commands have the same ACL categories as in Redis, so rules mean the same.
func TestCategoriesLikeRedis(t *testing.T) {
	redis := scripttest.Dial(t, scripttest.Redis(t))
	h := newFixture(command.Limits{}).Handler
	for _, category := range h.auth.Catalog.Categories() {
		reply, err := redis([]string{"ACL", "CAT", category})
		if err != nil {
			t.Fatal(err)
		}
		theirs := map[string]bool{}
		for _, word := range strings.Split(reply, "\r\n") {
			theirs[word] = true
		}
		ours := map[string]bool{}
		for _, name := range h.auth.Catalog.InCategory(category) {
			ours[name] = true
		}
		for _, row := range h.Table.Rows {
			for _, c := range append([]command.Row{*row}, row.Sub...) {
				if c.IsContainer() {
					continue // not executable on its own
				}
				if name := c.FullName(); c.Since != "" && known(t, redis, name) && ours[name] != theirs[name] {
					t.Errorf("%s is in @%s: %v, in Redis: %v", name, category, ours[name], theirs[name])
				}
			}
		}
	}
}

func known(t *testing.T, redis scripttest.Call, name string) bool {
	reply, err := redis([]string{"COMMAND", "INFO", name})
	if err != nil {
		t.Fatal(err)
	}
	return !strings.HasPrefix(reply, "*1\r\n*-1") && !strings.HasPrefix(reply, "*1\r\n$-1")
}
