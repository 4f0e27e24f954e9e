package daemon

import (
	"fmt"
	"strings"
)

// families has one round of each family of commands. Rounds count from 1. No reply depends on other
// clients, so any conflict is the cluster's fault.
//
// The tags {b}, {c} and {a} are in slots 3300, 7365 and 15495. Names with "#" belong to one client,
// and names with "hot" are shared.
var families = map[string]func(c *pipeClient, round int){
	"strings": func(c *pipeClient, round int) {
		c.want(round, "INCR {a}n#", "INCR {b}n#", "INCR {c}n#")
		c.want(fmt.Sprint(round, round, round), "MGET {a}n# {b}n# {c}n#")
		c.want(3, "MSET {a}k# 1 {b}k# 2 {c}k# 3", "DEL {a}k# {b}k# {c}k#")
		c.do("INCR {a}hot")
	},
	"collections": func(c *pipeClient, _ int) {
		c.want("x", "RPUSH {a}l# x", "LMOVE {a}l# {b}l# LEFT RIGHT", "BLMOVE {b}l# {a}m# LEFT RIGHT 0")
		c.want("x", "LMOVE {a}m# {a}n# LEFT RIGHT", "RENAME {a}n# {c}l#", "LPOP {c}l#")
		c.want(2, "SADD {a}s# x", "ZADD {b}z# 1 y", "ZUNIONSTORE {c}z# 2 {a}s# {b}z#")
		c.do("HINCRBY {a}hothash f 1")
	},
	"blocking pops": func(c *pipeClient, _ int) {
		c.do("RPUSH {a}hotlist x", "BLPOP {b}none {a}hotlist 0")
		c.want("nil", "BLPOP {a}none 0.02")
	},
	"script in one partition": func(c *pipeClient, round int) {
		c.want(round, `EVAL "redis.call('INCR', KEYS[1]) return redis.call('INCR', KEYS[2])" 2 {a}hot {a}n#`)
	},
	"script across partitions": func(c *pipeClient, round int) {
		c.want(round, `EVAL "redis.call('INCR', KEYS[1]) redis.call('GET', KEYS[2]) return redis.call('INCR', KEYS[3])" 3 {b}hot {c}hot {a}n#`)
	},
	"multi": func(c *pipeClient, round int) {
		c.want(fmt.Sprint(round, round), "WATCH {a}n# {c}w#", "MULTI", "INCR {a}n#", "INCR {b}n#", "EXEC")
		c.want(fmt.Sprint(round, round), "MULTI", "INCR {a}m#", "INCR {a}o#", "EXEC")
	},
	"optimistic":  func(c *pipeClient, round int) { beginAndCommit(c, round, "OPTIMISTIC") },
	"pessimistic": func(c *pipeClient, round int) { beginAndCommit(c, round, "PESSIMISTIC") },
	"leases": func(c *pipeClient, _ int) {
		id := c.do(fmt.Sprint("LEASE GRANT ", c.cfg.Commands.LockTTLMilli)).Text
		c.do("KSET {a}k# v LEASE "+id, "KSET {b}k# v LEASE "+id, "LOCK {c}l# me 0 LEASE "+id)
		c.want(1, "LEASE INFO "+id, "LEASE NAMES "+id, "LEASE RENEW "+id)
		c.want(3, "LEASE REVOKE "+id)
	},
	"locks": func(c *pipeClient, _ int) {
		ttl := fmt.Sprint(c.cfg.Commands.LockTTLMilli)
		c.do(fmt.Sprint("LOCK {a}hotlock owner# ", ttl, " WAIT ", c.cfg.Commands.LockWaitMilli))
		c.want(1, "LOCKEXTEND {a}hotlock owner# "+ttl, "LOCKINFO {a}hotlock", "LOCKQUEUE {a}hotlock", "UNLOCK {a}hotlock owner#")
	},
	"sequences": func(c *pipeClient, round int) {
		next := fmt.Sprint("SEQNEXT {a}s# IDEM r", round)
		c.want(round, "SEQNEXT {b}hot", "TIMESTAMP", next, next)
	},
	"scans": func(c *pipeClient, _ int) {
		c.want("nil scan#:1 scan#:2 scan#:3", "MSET scan#:1 v scan#:2 v scan#:3 v", "KPREFIX scan#: KEYSONLY")
		c.do("KEYS scan#:*", "DBSIZE", "RANDOMKEY", "LOCKSCAN 0", "SEQSCAN 0", "LEASE SCAN 0")
		found := 0
		for cursor := ""; cursor != "0" && !c.t.Failed(); {
			page := c.do("SCAN 0" + cursor + " MATCH scan#:* COUNT 50")
			cursor, _, _ = strings.Cut(plain(page), " ")
			found += strings.Count(plain(page), "scan")
		}
		if found < 3 && !c.t.Failed() {
			c.t.Errorf("SCAN found %d of 3 keys", found)
		}
	},
	"large replies": func(c *pipeClient, _ int) {
		value := strings.Repeat("v", min(c.cfg.Commands.ValueBytes, 20<<10))
		c.want(value, "SET {a}k# "+value, "GETDEL {a}k#")
		c.want(value, `EVAL "redis.call('INCR', KEYS[1]) return ARGV[1]" 1 {a}n# `+value)
	},
	"metadata": func(c *pipeClient, round int) {
		c.want(round, "EVALSHA "+c.do(fmt.Sprintf(`SCRIPT LOAD "return %d -- #"`, round)).Text+" 0")
		c.want(1, "ACL SETUSER user# on", "PUBLISH news x", "ACL DELUSER user#")
		holdAndRelease(c)
	},
	"feeds": func(c *pipeClient, _ int) {
		since := c.do("TIMESTAMP").Text
		c.do("MSET feed#:1 v feed#:2 v feed#:3 v", "KHISTORY feed#:1 COUNT 2", "KGET feed#:1 ASOF "+since)
		page := c.do("KCHANGES feed#: SINCE " + since + " BLOCK 0")
		if strings.Count(plain(page), "feed") != 3 && !c.t.Failed() {
			c.t.Errorf("KCHANGES returned %s, want 3 changes", plain(page))
		}
		c.do("KCHANGES quiet: BLOCK 20")
	},
}

func beginAndCommit(c *pipeClient, round int, mode string) {
	start := c.do("BEGIN " + mode).Text
	c.want(round, "GET {a}r#", "GET {b}r#", "KPREFIX none#: KEYSONLY", "INCR {a}n#", "INCR {b}n#", "INCR {c}n#")
	at := c.do("COMMIT").Text
	c.want("committed "+at, "TXNSTATUS "+start)
}

func holdAndRelease(c *pipeClient) {
	held := c.do(fmt.Sprint("SNAPSHOT HOLD ", c.cfg.Commands.HoldTTLMilli))
	id, _, _ := strings.Cut(plain(held), " ")
	c.want(1, "SNAPSHOT RELEASE "+id)
}
