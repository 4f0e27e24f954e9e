package health

import (
	"cmp"
	"slices"
	"time"
)

const (
	// The rates of a User cover one to two userWindows.
	userWindow = 10 * time.Second
	// A node reports more users than a report shows, so that the sums of those shown are complete.
	usersSent  = 100
	usersShown = 10
)

// User is the recent usage of one ACL user. Seconds per second are the average number of commands that were in
// progress, of cores that did long work, or of requests that waited for a turn at it.
type User struct {
	Name        string `json:"name"`
	Connections int64  `json:"connections"`

	Commands     float64 `json:"commands_per_second"`
	BytesIn      float64 `json:"received_bytes_per_second"`
	BytesOut     float64 `json:"sent_bytes_per_second"`
	CommandTime  float64 `json:"command_seconds_per_second"`
	LongWork     float64 `json:"long_work_seconds_per_second"`
	LongWorkWait float64 `json:"long_work_wait_seconds_per_second"`
}

// UserTotals is a User whose rates are replaced by the totals since the node's start.
type UserTotals User

func (u *User) rates() [6]*float64 {
	return [...]*float64{&u.Commands, &u.BytesIn, &u.BytesOut, &u.CommandTime, &u.LongWork, &u.LongWorkWait}
}

// load ranks the users. Command time alone would miss the commands that have not ended yet.
func (u *User) load() float64 { return max(u.CommandTime, u.LongWorkWait) + u.LongWork }

// userSample holds the totals of a node's users at some time.
type userSample struct {
	at     time.Duration // on the monotonic clock
	byName map[string]User
}

// userLog holds the node's last two samples.
type userLog struct{ older, newer userSample }

// add takes a sample once for each userWindow.
func (l *userLog) add(totals func() []UserTotals, now time.Duration) {
	if l.newer.byName != nil && now-l.newer.at < userWindow {
		return
	}
	sample := userSample{now, map[string]User{}}
	for _, u := range totals() {
		sample.byName[u.Name] = User(u)
	}
	l.older, l.newer = l.newer, sample
	if l.older.byName == nil {
		l.older = sample
	}
}

// recent returns the busiest users with their rates since the older sample.
func (l *userLog) recent(totals []UserTotals, now time.Duration) (users []User) {
	seconds := max(now-l.older.at, time.Second).Seconds()
	for _, total := range totals {
		u, before := User(total), l.older.byName[total.Name]
		for i, rate := range u.rates() {
			// The totals fall if the user was deleted and created again.
			*rate = max(0, *rate-*before.rates()[i]) / seconds
		}
		if u != (User{Name: u.Name}) {
			users = append(users, u)
		}
	}
	return busiest(users, usersSent)
}

// sumUsers returns the busiest users of all nodes.
func sumUsers(nodes []*summary) (users []User) {
	index := map[string]int{}
	for _, node := range nodes {
		for _, u := range node.Users {
			at, seen := index[u.Name]
			if !seen {
				index[u.Name] = len(users)
				users = append(users, u)
				continue
			}
			sum := &users[at]
			sum.Connections += u.Connections
			for i, rate := range sum.rates() {
				*rate += *u.rates()[i]
			}
		}
	}
	return busiest(users, usersShown)
}

// busiest returns the n users that take the most time, in that order. The last of them gives way to the user with the
// most connections, so that a leak shows too.
func busiest(users []User, n int) []User {
	slices.SortFunc(users, func(a, b User) int {
		return cmp.Or(cmp.Compare(b.load(), a.load()), cmp.Compare(b.Connections, a.Connections),
			cmp.Compare(a.Name, b.Name))
	})
	if len(users) <= n {
		return users
	}
	most := slices.MaxFunc(users, func(a, b User) int { return cmp.Compare(a.Connections, b.Connections) })
	if !slices.Contains(users[:n], most) {
		users[n-1] = most
	}
	return users[:n]
}
