package workload

import (
	"kahuna/tests/bench/load"
	"kahuna/tests/bench/resp"
)

type kahunaDialect struct{}

func (kahunaDialect) supports(Kind) bool { return true }

func (kahunaDialect) lock(c *resp.Conn, worker int) (load.Worker, error) {
	name, owner := lockName(worker), lockOwner(worker)
	return &stepWorker{client: client{Conn: c}, steps: []step{
		{command: command("LOCK", name, owner, lockTTLMs), right: increasing()},
		{command: command("UNLOCK", name, owner), right: isOne},
	}}, nil
}

func (kahunaDialect) sequence(c *resp.Conn) load.Worker {
	return &stepWorker{client: client{Conn: c}, steps: []step{{command: command("SEQNEXT", "sequence"), right: increasing()}}}
}
