package health

import (
	"fmt"
	"testing"
	"time"
)

func TestUserRatesAreRecent(t *testing.T) {
	var log userLog
	totals := []UserTotals{{Name: "earlier"}, {Name: "now", Connections: 2}}
	now := time.Duration(0)
	for ; now < time.Minute; now += SampleInterval {
		log.add(func() []UserTotals { return totals }, now)
		if now < 30*time.Second {
			totals[0].Commands += 1000
		} else {
			totals[1].Commands += 10
		}
	}
	got := log.recent(totals, now)
	if want := (User{Name: "now", Connections: 2, Commands: 5}); len(got) != 1 || got[0] != want {
		t.Errorf("got %+v", got)
	}
}

func TestBusiestUsersOfTheCluster(t *testing.T) {
	a := &summary{Users: []User{{Name: "leak", Connections: 900}, {Name: "heavy", Connections: 1, CommandTime: 2}}}
	b := &summary{Users: []User{{Name: "heavy", Connections: 2, LongWork: 2}}}
	for i := range 20 {
		b.Users = append(b.Users, User{Name: fmt.Sprint("u", i), Connections: 5, CommandTime: 3})
	}
	got := sumUsers([]*summary{a, b})
	first := User{Name: "heavy", Connections: 3, CommandTime: 2, LongWork: 2}
	if len(got) != usersShown || got[0] != first || got[usersShown-1].Name != "leak" {
		t.Errorf("got %+v", got)
	}
}
