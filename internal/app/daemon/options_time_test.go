package daemon

import (
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"time"

	"kahuna/internal/cluster/backup"
	"kahuna/internal/cluster/lessor"
	"kahuna/internal/op"
)

// deadline is the time at which a key, a hold, a lease or a wait ends.
type deadline struct {
	at    time.Time
	end   func() // changes the model
	isKey bool
}

// deadlines returns all deadlines, earliest first.
func (g *optionGame) deadlines() (all []deadline) {
	m := g.model
	for name, k := range m.keys {
		left := time.Until(k.expires) - m.offset
		if g.ahead > 0 { // Cluster time runs at half speed.
			left *= 2
		}
		if !k.expires.IsZero() && left < time.Hour {
			all = append(all, deadline{time.Now().Add(left), func() { m.removeKey(name) }, true})
		}
	}
	for id, l := range m.leases {
		if !l.bound {
			all = append(all, deadline{at: l.ends, end: func() { m.endLease(id) }})
		}
	}
	for name, l := range m.locks {
		for _, h := range l.holds {
			if h.lease == 0 {
				all = append(all, deadline{at: h.ends, end: func() { m.removeHolds(name, func(other referenceHold) bool { return other == h }) }})
			}
		}
		for _, w := range g.queues[name] {
			if len(w.calls) == 0 {
				all = append(all, deadline{at: w.keptUntil, end: func() { g.dismiss(w, "") }})
			}
			for _, c := range w.calls {
				all = append(all, deadline{at: c.deadline, end: func() { g.timeOut(w, c) }})
			}
		}
	}
	slices.SortFunc(all, func(a, b deadline) int { return a.at.Compare(b.at) })
	return all
}

func (g *optionGame) timeOut(w *optionWaiter, c *waitingCall) {
	if !slices.Contains(w.calls, c) {
		return
	}
	g.expect(c, "nil")
	w.calls = slices.DeleteFunc(w.calls, func(other *waitingCall) bool { return other == c })
	if len(w.calls) == 0 {
		g.endWait(w, c.request, c.replied)
	}
}

// passDeadline checks that nothing ends before the next deadline, and then lets it pass. It passes
// deadlines together whose order is not certain. Waiters could observe that order, so they leave first.
func (g *optionGame) passDeadline() {
	all := g.deadlines()
	if len(all) == 0 {
		return
	}
	g.history = append(g.history, "(time passes)")
	n, affectsQueues := 0, false
	for ; n < len(all) && (n == 0 || all[n].at.Sub(all[n-1].at) < 2*optionLateness); n++ {
		affectsQueues = affectsQueues || !all[n].isKey
	}
	if n > 1 && affectsQueues {
		g.hangUpAll()
	}
	if early := time.Until(all[0].at) - optionLateness; early > 0 {
		time.Sleep(early)
		g.checkState()
	}
	time.Sleep(time.Until(all[n-1].at) + optionLateness)
	for _, d := range all[:n] {
		d.end()
	}
	g.count["deadlines"] += n
}

// reconnect closes the connection, which then no longer renews its leases.
func (g *optionGame) reconnect() {
	g.history = append(g.history, "(reconnect)")
	g.client.Close()
	for id, l := range g.model.leases {
		if l.bound {
			g.model.leases[id] = referenceLease{ttl: l.ttl, ends: time.Now().Add(l.ttl), holder: l.holder, unbound: true}
		}
	}
	time.Sleep(optionPause)
	g.client = g.dial()
}

// attachToAll gives each kind of name a lease, and returns a key for each lease that is attached to it.
func (g *optionGame) attachToAll() (markers map[int64]string) {
	g.do("lease grant", "ttl-milliseconds", nil)
	g.do("lease grant", "ttl-milliseconds CONNECTION", nil)
	g.do("lockbreak", "name", map[string]string{"name": crowdedLock})
	markers = map[int64]string{}
	for _, id := range slices.Sorted(maps.Keys(g.model.leases)) {
		markers[id] = fmt.Sprint("marker", id)
		given := map[string]string{"id": fmt.Sprint(id), "key": markers[id], "name": crowdedLock, "owner": g.newOwner(crowdedLock)}
		g.do("kset", "key value LEASE id", given)
		g.do("lock", "name owner ttl-milliseconds SHARED LEASE id", given)
	}
	g.do("lock", "name owner ttl-milliseconds SHARED", map[string]string{"name": crowdedLock, "owner": g.newOwner(crowdedLock)})
	return markers
}

// save takes a backup, which is incremental unless it is the cluster's first.
func (g *optionGame) save() {
	path := filepath.Join(g.t.TempDir(), "backup")
	info, err := backup.NewSaver(backup.Options{Node: g.s.Nodes[g.node], NodeName: "test"}).Save(g.t.Context(), path, g.lastBackup)
	if err != nil {
		g.t.Fatal(err)
	}
	g.backups, g.lastBackup = append(g.backups, path), info.ID
}

// restore continues the game on a new cluster that is restored from the backups of the current one.
func (g *optionGame) restore(resetClock bool) {
	g.hangUpAll()
	g.reconnect() // The slack of an earlier binding depends on when the node has last renewed it.
	g.clearDeadlines(8 * time.Second)
	markers := g.attachToAll()
	g.history = append(g.history, fmt.Sprint("(restore; reset the clock: ", resetClock, ")"))
	g.save()
	saved := time.UnixMilli(g.lastBackup.UnixMilli())
	g.client.Close()
	g.node++
	g.s.restore(g.node, g.backups, backup.LoadOptions{ResetClock: resetClock})
	g.backups, g.lastBackup = nil, 0
	loaded := time.Now()
	g.client = g.dial()
	g.readClock()

	m := g.model
	for name, k := range m.keys {
		k.timestamp, k.replaced = -1, ""
		if !k.live {
			k.rev = 0
		}
		if resetClock && !k.expires.IsZero() {
			k.expires = k.expires.Add(loaded.Add(m.offset).Sub(saved))
		}
		m.keys[name] = k
	}
	for id, l := range m.leases {
		if l.bound {
			l.slack = time.Duration(lessor.SlackMilli(l.ttl.Milliseconds())) * time.Millisecond
		}
		l.ends, l.bound = loaded.Add(l.ttl+l.slack), false
		m.leases[id] = l
	}
	for _, l := range m.locks {
		for i := range l.holds {
			l.holds[i].ends = loaded.Add(l.holds[i].ttl)
		}
	}
	if resetClock {
		g.ahead = 0
		g.adoptLeaseIDs(markers)
		g.adoptTokens()
	}
	g.checkState()
	// An incremental backup may have the slack from before a connection closed. Adoption removes it.
	for _, id := range slices.Sorted(maps.Keys(m.leases)) {
		if m.leases[id].unbound {
			g.do("lease adopt", "id", map[string]string{"id": fmt.Sprint(id)})
		}
	}
	g.awaitSteadyClock()
}

// now returns a fresh timestamp.
func (g *optionGame) now() int64 {
	ts, err := g.s.Nodes[g.node].Router().Now(g.t.Context(), 1)
	if err != nil {
		g.t.Fatal(err)
	}
	return int64(ts)
}

// awaitSteadyClock gives the oracle time to notice whether it is ahead of the wall clock.
func (g *optionGame) awaitSteadyClock() {
	time.Sleep(2 * time.Second)
	g.readClock()
}

func (g *optionGame) readClock() {
	g.model.offset = time.Until(time.UnixMilli(op.Timestamp(g.now()).UnixMilli()))
}

// adoptLeaseIDs gives the model's leases the IDs that a reset of the clock has chosen.
func (g *optionGame) adoptLeaseIDs(markers map[int64]string) {
	m, ids := g.model, map[int64]int64{0: 0}
	leases := map[int64]referenceLease{}
	for old, marker := range markers {
		id := g.client.do("KGET " + marker + " META").Field("lease")
		if id == nil || id.Int > g.now() || m.issued[id.Int] {
			g.fail("after the reset, lease %d has the ID %v", old, id)
		}
		ids[old], leases[id.Int], m.issued[id.Int] = id.Int, m.leases[old], true
	}
	m.leases = leases
	for name, k := range m.keys {
		k.lease = ids[k.lease]
		m.keys[name] = k
	}
	for _, l := range m.locks {
		for i := range l.holds {
			l.holds[i].lease = ids[l.holds[i].lease]
		}
	}
}

// adoptTokens gives the model's holds the tokens that a reset of the clock has chosen.
func (g *optionGame) adoptTokens() {
	for name, l := range g.model.locks {
		l.top = 0
		holders := g.client.do("LOCKINFO " + name).Field("holders")
		for i := range l.holds {
			if holders == nil || len(holders.Parts) != len(l.holds) {
				g.fail("after the reset, lock %s has the holders %.200s", name, holders)
			}
			token := holders.Parts[i].Field("token").Int
			if token <= l.top || token > g.now() {
				g.fail("after the reset, token %d of lock %s follows %d at time %d", token, name, l.top, g.now())
			}
			l.top, l.holds[i].token = token, token
		}
		g.model.locks[name] = l
	}
}
