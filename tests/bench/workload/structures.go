package workload

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"

	"kahuna/tests/bench/load"
	"kahuna/tests/bench/resp"
)

// The workloads of this file send the same commands to Kahuna and Redis. Worker 0 resets what the
// workers share, because it is set up first.

const (
	// expiringKeysPerWorker gives 50 workers as many keys as the other workloads have.
	expiringKeysPerWorker = Keys / 50
	// backlog is the number of elements that the queue and the stream hold.
	backlog = 5000
	// members is the size of the sorted set.
	members = 20_000

	scriptLimiter = `local n = redis.call('INCR', KEYS[1]) if n == 1 then redis.call('EXPIRE', KEYS[1], 3600) end return n`
)

// expiryOption outlasts a run, so that no deletions fall into the cells of other workloads.
var expiryOption = command("EX", "3600")

func expiringKeys(worker int) keySpace {
	return keySpace{fmt.Sprintf("expiring:%d:", worker), expiringKeysPerWorker}
}

// newExpiringGetWorker writes the keys that the worker then reads.
func newExpiringGetWorker(c *resp.Conn, rng *rand.Rand, worker int) (load.Worker, error) {
	keys := expiringKeys(worker)
	for n := range keys.count {
		key := keys.key(nil, n)
		c.Append(append([][]byte{wordSet, key, newValue(rng, key)}, expiryOption...)...)
	}
	return &getWorker{client: client{Conn: c}, rng: rng, keys: keys, valueBytes: ValueBytes}, flushOK(c, keys.count)
}

// newLimiterWorker returns a worker that counts requests in the windows of random keys.
func newLimiterWorker(c *resp.Conn, rng *rand.Rand, pipeline int) (load.Worker, error) {
	sha, err := loadScript(c, scriptLimiter)
	steps := make([]step, pipeline)
	for i := range steps {
		steps[i] = step{command: command("EVALSHA", sha, "1", ""), right: isPositive}
	}
	return newPipelineWorker(c, steps, func(steps []step) {
		for i := range steps {
			key := &steps[i].command[3]
			*key = keySpace{"limit:", Keys}.random(*key, rng)
		}
	}), err
}

// newQueueWorker returns a worker that pushes to one end of a shared list and pops from the other.
func newQueueWorker(c *resp.Conn, rng *rand.Rand, worker int) (load.Worker, error) {
	value := string(newValue(rng, nil))
	w := &stepWorker{client: client{Conn: c}, steps: []step{
		{command: command("RPUSH", "queue", value), right: func(r *resp.Reply) bool { return r.Kind == resp.Integer && r.Int > backlog }},
		{command: command("LPOP", "queue"), right: isValue},
	}}
	fill := append([]string{"RPUSH", "queue"}, slices.Repeat([]string{value}, backlog/10)...)
	return w, reset(c, worker, "queue", slices.Repeat([][]string{fill}, 10)...)
}

// newStreamWorker returns a worker that adds an entry to a shared stream, reads one in a consumer
// group, and acknowledges it.
func newStreamWorker(c *resp.Conn, rng *rand.Rand, worker int) (load.Worker, error) {
	ack := command("XACK", "stream", "group", "")
	keepID := func(r *resp.Reply) bool {
		ack[3] = append(ack[3][:0], r.Bytes...)
		return isBulk(r)
	}
	w := &stepWorker{client: client{Conn: c}, steps: []step{
		{command: command("XADD", "stream", "MAXLEN", "~", strconv.Itoa(backlog), "*", "data", string(newValue(rng, nil))), right: isBulk},
		{command: command("XREADGROUP", "GROUP", "group", lockOwner(worker), "COUNT", "1", "STREAMS", "stream", ">"), right: isArray(1),
			nested: []replyCheck{isArray(2), isBulk, isArray(1), isArray(2), keepID, isArray(2), isBulk, isValue}},
		{command: ack, right: isOne},
	}}
	return w, reset(c, worker, "stream", []string{"XGROUP", "CREATE", "stream", "group", "$", "MKSTREAM"})
}

// newSortedSetWorker returns a worker that gives random members of a shared sorted set random scores.
func newSortedSetWorker(c *resp.Conn, rng *rand.Rand, worker int) (load.Worker, error) {
	const scoresMax = 1 << 30
	names := keySpace{"member:", members}
	addsNone := func(r *resp.Reply) bool { return r.IsInt(0) }
	w := newPipelineWorker(c, []step{{command: command("ZADD", "ranking", "", ""), right: addsNone}}, func(steps []step) {
		args := steps[0].command
		args[2] = strconv.AppendInt(args[2][:0], rng.Int64N(scoresMax), 10)
		args[3] = names.random(args[3], rng)
	})
	if worker != 0 {
		return w, nil
	}
	fill := []string{"ZADD", "ranking"}
	for _, name := range names.texts() {
		fill = append(fill, strconv.Itoa(rng.IntN(scoresMax)), name)
	}
	return w, reset(c, worker, "ranking", fill)
}

// reset deletes a key and creates it again with some commands, if worker is 0.
func reset(c *resp.Conn, worker int, key string, commands ...[]string) error {
	if worker != 0 {
		return nil
	}
	var r resp.Reply
	for _, args := range append([][]string{{"DEL", key}}, commands...) {
		if err := c.Call(&r, args...); err != nil {
			return err
		}
		if r.Kind == resp.Error {
			return fmt.Errorf("%s answered %s", args[0], &r)
		}
	}
	return nil
}

func isPositive(r *resp.Reply) bool { return r.Kind == resp.Integer && r.Int > 0 }
func isBulk(r *resp.Reply) bool     { return r.Kind == resp.Bulk }
func isValue(r *resp.Reply) bool    { return isBulk(r) && len(r.Bytes) == ValueBytes }

func isArray(length int64) replyCheck {
	return func(r *resp.Reply) bool { return r.Kind == resp.Array && r.Int == length }
}
