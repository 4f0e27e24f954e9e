package workload

import (
	"fmt"
	"time"

	"kahuna/tests/checker"
	"kahuna/tests/framework/wire"
)

// HolderTTL is the length of a Holder's lock.
const HolderTTL = 15 * time.Second

// holderPause is the time between two requests of a Holder. It bounds the error of a measured outage.
const holderPause = 250 * time.Millisecond

// Holder keeps one lock through one node, and never tries another node. It waits for the reply to each request.
type Holder struct {
	addr, lock string
	conn       *wire.Conn
	began      time.Time
	attempts   []checker.Renewal
	stop, done chan struct{}
}

// StartHolder acquires a free lock through the node at addr, and renews it until Stop.
func StartHolder(addr, lock string) (*Holder, error) {
	h := &Holder{addr: addr, lock: lock, began: time.Now(), stop: make(chan struct{}), done: make(chan struct{})}
	grant := h.send("LOCK")
	if grant.Token == 0 {
		h.disconnect()
		return nil, fmt.Errorf("%s has not granted lock %s", addr, lock)
	}
	h.attempts = append(h.attempts, grant)
	go h.renew()
	return h, nil
}

func (h *Holder) renew() {
	defer close(h.done)
	defer h.disconnect()
	for {
		select {
		case <-h.stop:
			return
		case <-time.After(holderPause):
			h.attempts = append(h.attempts, h.send("LOCKEXTEND"))
		}
	}
}

func (h *Holder) send(name string) (a checker.Renewal) {
	a.Sent = time.Since(h.began)
	defer func() { a.Returned = time.Since(h.began) }()
	if h.conn == nil {
		conn, err := wire.Dial(h.addr, callTimeout)
		if err != nil {
			return a
		}
		h.conn = conn
	}
	r, err := h.conn.Do(command(name, h.lock, "holder", HolderTTL.Milliseconds())...)
	if err != nil {
		h.disconnect()
		return a
	}
	a.Acked, a.Token = r.Err() == "", r.Int
	return a
}

func (h *Holder) disconnect() {
	if h.conn != nil {
		h.conn.Close()
		h.conn = nil
	}
}

// Stop ends the renewals and returns what the holder has seen. The lock then expires.
func (h *Holder) Stop() checker.Holding {
	close(h.stop)
	<-h.done
	return checker.Hold(h.attempts, HolderTTL)
}
