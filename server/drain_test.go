package server

import (
	"context"
	"testing"
	"testing/synctest"
	"time"
)

func TestDrain(t *testing.T) {
	const refusal = "-" + errStopping + "\r\n"
	for _, tc := range []struct {
		name        string
		idle, delay time.Duration // before Shutdown, and from then until the commands arrive
		refused     bool
	}{
		{"on its way", 0, 40 * time.Millisecond, true},
		{"the latest write over a slow link", 499 * time.Millisecond, 250 * time.Millisecond, true},
		{"a silent client", 0, drainTime + time.Millisecond, false},
		{"an idle client", drainTime, time.Millisecond, false},
	} {
		t.Run(tc.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				h, ln := &funcHandler{serve: basic, limits: Limits{Drain: true}}, newPipeListener()
				r := start(Config{}, h, ln)
				c := ln.dial()
				c.send(t, "PING\r\n")
				c.expect(t, "+PONG\r\n")
				time.Sleep(tc.idle)
				down := make(chan error, 1)
				go func() { down <- r.Shutdown(context.Background()) }()
				time.Sleep(tc.delay)
				if h.sessionsClosed() != 1 {
					t.Error("the session is still open")
				}
				if tc.refused {
					c.send(t, "PING\r\nPI")
					c.expect(t, refusal)
					c.send(t, "NG\r\n")
					c.expect(t, refusal)
					c.Close()
				}
				synctest.Wait()
				if len(down) == 0 {
					t.Error("Shutdown still waits")
					c.Close()
				}
				if h.sessionsClosed() != 1 {
					t.Errorf("the session was closed %d times", h.sessionsClosed())
				}
			})
		})
	}
}

func TestRetriesDoNotDelayTheStop(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ln := newPipeListener()
		r := start(Config{}, &funcHandler{serve: basic, limits: Limits{Drain: true}}, ln)
		c := ln.dial()
		defer c.Close()
		c.send(t, "PING\r\n")
		c.expect(t, "+PONG\r\n")
		began := time.Now()
		go r.Shutdown(context.Background())
		for range 7 {
			time.Sleep(drainTime / 8)
			c.send(t, "PING\r\n")
			c.expect(t, "-"+errStopping+"\r\n")
		}
		c.expectClosed(t)
		if took := time.Since(began); took != drainTime {
			t.Errorf("the connection has lasted %v", took)
		}
	})
}
