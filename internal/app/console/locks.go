package console

import (
	"cmp"
	"slices"
	"strconv"
	"time"
)

// holdersShown limits the holders in a row of the list of locks.
const holdersShown = 3

// lock is a reply of LOCKINFO.
type lock struct {
	Name, Mode string
	Permits    int64
	Holds      []hold // the longest of them
	Holders    int
	Waiting    int64
}

// hold is a current or past hold of a lock.
type hold struct {
	Owner, Mode string
	Token       int64
	Acquired    time.Time
	Released    time.Time // for a current hold, the time that the page shows
	Current     bool
	EndedBy     string // of a past hold; "" if unknown
	TTLMilli    int64  // what remains of a current hold
	Lease       int64  // the lease that a current hold is attached to, or 0
}

// HeldMilli returns how long the lock was held.
func (h hold) HeldMilli() int64 { return h.Released.Sub(h.Acquired).Milliseconds() }

var endings = map[string]string{"unlock": "released", "expiry": "expired", "break": "broken", "revoke": "revoked"}

// Ending says how a past hold ended. It is also the CSS class of the hold.
func (h hold) Ending() string { return cmp.Or(endings[h.EndedBy], "unknown") }

// Hidden returns the number of holders that are not in Holds.
func (l *lock) Hidden() int { return l.Holders - len(l.Holds) }

func (r *request) parseLock(name string, info reply, holds int) *lock {
	holders := info.field("holders").list()
	slices.SortFunc(holders, func(a, b reply) int { return cmp.Compare(a.IntOf("token"), b.IntOf("token")) })
	l := &lock{Name: name, Mode: info.TextOf("mode"), Permits: info.IntOf("permits"), Holders: len(holders),
		Waiting: info.IntOf("waiting")}
	for _, h := range firstN(holders, holds) {
		token := h.IntOf("token")
		l.Holds = append(l.Holds, hold{Owner: h.TextOf("owner"), Mode: l.Mode, Token: token, Acquired: timeOf(token),
			Released: r.shownTime(), Current: true, TTLMilli: h.IntOf("ttl-ms"), Lease: h.IntOf("lease")})
	}
	return l
}

// shownTime returns the time of the state that the page shows. Tokens are in cluster time, which can
// differ from this node's clock. That clock serves only if the user may not run TIMESTAMP.
func (r *request) shownTime() time.Time {
	if r.AsOfTime.IsZero() {
		r.AsOfTime = time.Now()
		if now, err := r.do("TIMESTAMP"); err == nil {
			r.AsOfTime = timeOf(now.Int)
		}
	}
	return r.AsOfTime
}

func locksPage(r *request) (any, error) {
	r.Title = "Locks"
	return listPage(r, r.nameSearch(""), "LOCKSCAN", "LOCKINFO", func(name string, info reply) *lock {
		return r.parseLock(name, info, holdersShown)
	})
}

type lockDetail struct {
	*lock
	Queue          section[[]reply]
	History        []hold
	HistoryProblem *problem
	Older          string // the ASOF of the next page of the history
	Timeline       *timeline
}

func lockPage(r *request) (any, error) {
	name, rows := r.Param("name"), strconv.Itoa(pageRows)
	r.Title = "Lock " + name
	d := &lockDetail{lock: &lock{Name: name}}
	// The history is read first, so that a hold that ends meanwhile does not appear twice.
	history, err := r.do(r.withAsOf("LOCKHISTORY", name, "COUNT", rows)...)
	d.HistoryProblem = problemOf(err)
	if err == nil {
		d.History, d.Older = parseHistory(history.at(1)), history.at(0).Text
	} else if d.HistoryProblem.Status == unavailable.Status {
		return d, err
	}
	info, err := r.do(r.withAsOf("LOCKINFO", name)...)
	if err != nil {
		return d, err
	}
	d.lock = r.parseLock(name, info, cmp.Or(r.number("holders"), pageRows))
	if d.Waiting > 0 {
		d.Queue = load(r, reply.list, "LOCKQUEUE", name, "COUNT", rows)
	}
	d.Timeline = newTimeline(slices.Concat(d.Holds, d.History), r.shownTime(), d.Older != "")
	if d.Holders <= pageRows {
		r.busy = min(r.busy, 2*refreshMin/refreshFactor) // The commands' time was mostly spent waiting.
	}
	return d, nil
}

func parseHistory(holds reply) (all []hold) {
	for _, h := range holds.list() {
		all = append(all, hold{Owner: h.TextOf("owner"), Mode: h.TextOf("mode"), Token: h.IntOf("token"),
			Acquired: time.UnixMilli(h.IntOf("acquired-ms")), Released: time.UnixMilli(h.IntOf("released-ms")),
			EndedBy: h.TextOf("ended-by")})
	}
	return all
}
