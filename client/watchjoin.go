package client

import (
	"context"
	"time"
)

// joinTime is how long the connection of the watches may be silent for a joining watch before a PING checks it.
const joinTime = 500 * time.Millisecond

// joinMonitor gives the joining watches a backup if their connection stalls. The server may have frozen before such a
// watch came, and a poll finds another one long before the READ is overdue.
//
// The connection has stalled if a PING on a new connection ends before the next byte arrives. The PING begins joinTime
// later than that wait, so it ends later on a link that is only slow. An idle connection could be silent too.
//
// mux.mu guards the fields, and the callers of the methods hold it.
type joinMonitor struct {
	mux     *watchMux
	waiting map[string]*pageRequest // the requests of joining watches whose ADD has no reply, by tag
	timer   *time.Timer             // identifies the current silence; nil if no request has waited since the last reply
	pinging bool
	stalled bool // all new requests then have a backup
}

// start is told of the requests that have waited for the connection. They need no check if the server has just answered
// OPEN. Nor does a single one, for which the connection is that of an ordinary request.
func (j *joinMonitor) start(requests map[string]*pageRequest, opened bool) {
	for tag, r := range requests {
		r.cursor.joins = r.cursor.joins && !opened && len(requests) > 1
		j.add(tag, r)
	}
}

// add is told of each request that begins on an existing connection.
func (j *joinMonitor) add(tag string, r *pageRequest) {
	switch {
	case j.stalled:
		close(r.stalled)
	case r.cursor.joins:
		j.waiting[tag] = r
		j.startTimer()
	}
	r.cursor.joins = false
}

// noteReply ends a silence. The other requests go on waiting, because the reply may be older than they are.
func (j *joinMonitor) noteReply(events []watchEvent) {
	for _, e := range events {
		delete(j.waiting, e.tag)
	}
	if j.timer != nil {
		j.timer.Stop()
	}
	j.timer, j.stalled = nil, false
	j.startTimer()
}

// reset forgets a connection that has ended.
func (j *joinMonitor) reset() {
	clear(j.waiting)
	j.noteReply(nil)
}

func (j *joinMonitor) startTimer() {
	if j.timer != nil || len(j.waiting) == 0 {
		return
	}
	var timer *time.Timer
	timer = time.AfterFunc(joinTime, func() {
		j.mux.mu.Lock()
		defer j.mux.mu.Unlock()
		switch {
		case j.timer != timer:
		case j.pinging: // That PING began too early for this silence.
			timer.Reset(joinTime)
		default:
			j.pinging = true
			go j.ping(timer)
		}
	})
	j.timer = timer
}

// ping runs without mux.mu.
func (j *joinMonitor) ping(silence *time.Timer) {
	if values := j.mux.values(); values != nil {
		ctx, cancel := context.WithTimeout(onFreshConnection(values), reachTimeout)
		defer cancel()
		j.mux.pool.call(ctx, true, "PING") // After an error, the backups go on searching.
	}
	j.mux.mu.Lock()
	defer j.mux.mu.Unlock()
	j.pinging = false
	if j.timer != silence {
		return
	}
	j.stalled = true
	for _, r := range j.waiting {
		close(r.stalled)
	}
	clear(j.waiting)
}
