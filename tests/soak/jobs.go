package main

import (
	"fmt"
	"math/rand/v2"
	"time"

	"kahuna/tests/framework"
	"kahuna/tests/framework/wire"
)

// An hour has as many checks of each partition as a month at the default settings.
const (
	checkInterval   = 2 * time.Minute / partitions
	backupInterval  = time.Minute
	leaderInterval  = 30 * time.Second
	splitInterval   = 45 * time.Second
	backupsPerChain = 5
)

// job sends a command of a periodic job, and returns nil if it has failed. The cluster may refuse a job during another, so
// an error is not wrong. The report requires that each kind keeps succeeding.
func (c *client) job(args ...string) *wire.Reply {
	r, err := c.send(args)
	if err == nil && r.Err() == "" {
		return r
	}
	c.disconnect()
	c.load.record(func(e *commands) { e.failed++ })
	return nil
}

func (c *client) succeeded(cl class, began time.Time) {
	took := time.Since(began)
	c.load.record(func(e *commands) { e.latencies[cl] = append(e.latencies[cl], took) })
}

// check checks one partition at a time, as the daily schedule does.
func check(c *client, n int) {
	began := time.Now()
	if c.job("PARTITION", "CHECK", fmt.Sprint(1+n%partitions)) != nil {
		c.succeeded(classCheck, began)
	}
}

// backup returns a job that reads chains of backups, and discards them.
func backup() func(*client, int) {
	var since []string
	return func(c *client, n int) {
		if n%backupsPerChain == 0 {
			since = nil
		}
		began := time.Now()
		id := c.job(append([]string{"BACKUP", "OPEN"}, since...)...)
		part := id
		for part != nil && part.Kind != '_' {
			part = c.job("BACKUP", "READ")
		}
		if part != nil && c.job("BACKUP", "COMMIT", "discarded") != nil {
			since = []string{"SINCE", id.Text}
			c.succeeded(classBackup, began)
		}
	}
}

func moveLeader(c *client, n int) {
	began := time.Now()
	if c.job("PARTITION", "LEADER", fmt.Sprint(1+n%partitions), framework.Name(rand.IntN(nodes))) != nil {
		c.succeeded(classLeader, began)
	}
}

// splitAndMerge returns a job that splits the first partition in one round, and merges it again in the next.
func splitAndMerge() func(*client, int) {
	var child *wire.Reply
	return func(c *client, _ int) {
		began := time.Now()
		if child == nil {
			child = c.job("PARTITION", "SPLIT", "1")
		} else if c.job("PARTITION", "MERGE", "1", child.Text) != nil {
			child = nil
			c.succeeded(classSplit, began)
		}
	}
}
