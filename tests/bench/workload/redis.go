package workload

import (
	"fmt"

	"kahuna/tests/bench/load"
	"kahuna/tests/bench/resp"
)

// redisDialect uses scripts where Redis has no command, as applications do.
type redisDialect struct{}

const scriptUnlock = `return ARGV[1]==redis.call('GET',KEYS[1]) and redis.call('DEL',KEYS[1]) or 0`

// loadScript returns the name that EVALSHA calls the script by.
func loadScript(c *resp.Conn, script string) (string, error) {
	var r resp.Reply
	if err := c.Call(&r, "SCRIPT", "LOAD", script); err != nil {
		return "", err
	}
	if r.Kind != resp.Bulk {
		return "", fmt.Errorf("SCRIPT LOAD answered %s", &r)
	}
	return string(r.Bytes), nil
}

func (redisDialect) lock(c *resp.Conn, worker int) (load.Worker, error) {
	sha, err := loadScript(c, scriptUnlock)
	if err != nil {
		return nil, err
	}
	name, owner := lockName(worker), lockOwner(worker)
	return &stepWorker{client: client{Conn: c}, steps: []step{
		{command: command("SET", name, owner, "NX", "PX", lockTTLMs), right: (*resp.Reply).IsOK},
		{command: command("EVALSHA", sha, "1", name, owner), right: isOne},
	}}, nil
}

func (redisDialect) sequence(c *resp.Conn) load.Worker {
	return &stepWorker{client: client{Conn: c}, steps: []step{{command: command("INCR", "sequence"), right: increasing()}}}
}

// supports is false for ordered scans, sequences and interactive transactions.
func (redisDialect) supports(k Kind) bool {
	switch k {
	case Scan, Invoice, AssertedMulti, Pessimistic, LeasedLock, FencedLock:
		return false
	}
	return true
}
