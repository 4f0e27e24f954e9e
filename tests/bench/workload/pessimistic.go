package workload

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"time"

	"kahuna/tests/bench/load"
	"kahuna/tests/bench/resp"
)

// contention describes clients whose pessimistic transactions read counters, pause, and increment them.
type contention struct {
	id, title string
	clients   int
	// Each transaction chooses perTxn of the counters.
	counters, perTxn int
	// ascending makes all transactions lock their counters in the same order.
	ascending bool
	// work is the pause between the reads and the writes.
	work time.Duration
	// writer adds a client that increments the first counter outside a transaction.
	writer bool
}

const (
	longWork    = 30 * time.Millisecond
	shortWork   = 2 * time.Millisecond
	writerPause = 10 * time.Millisecond
)

var contentions = []contention{
	{id: "begin-alone", title: "One client", clients: 1, counters: 1, perTxn: 1, work: longWork},
	{id: "begin-writer", title: "The same, while another increments the key every 10 ms", clients: 1, counters: 1, perTxn: 1, work: longWork, writer: true},
	{id: "begin-hot", title: "16 clients, one key", clients: 16, counters: 1, perTxn: 1, work: shortWork},
	{id: "begin-ascending", title: "16 clients, two of ten keys, in ascending order", clients: 16, counters: 10, perTxn: 2, work: shortWork, ascending: true},
	{id: "begin-random", title: "The same in random order", clients: 16, counters: 10, perTxn: 2, work: shortWork},
}

// Contentions returns the workloads of pessimistic transactions.
func Contentions() (all []Workload) {
	for _, c := range contentions {
		w := Workload{ID: c.id, Kind: Pessimistic, Clients: c.clients, Pipeline: 1}
		if c.writer {
			w.Clients++
		}
		all = append(all, w)
	}
	return all
}

// contention returns the contention of a workload whose kind is Pessimistic.
func (w Workload) contention() contention {
	return contentions[slices.IndexFunc(contentions, func(c contention) bool { return c.id == w.ID })]
}

func (c contention) key(counter int) string { return fmt.Sprint(c.id, ":", counter) }

func (c contention) worker(conn *resp.Conn, rng *rand.Rand, n int) load.Worker {
	if n == c.clients {
		return &plainWriter{client: client{Conn: conn}, key: c.key(0)}
	}
	return &pessimisticWorker{client: client{Conn: conn}, contention: c, rng: rng, committed: make([]int64, c.counters)}
}

// plainWriter increments a key after each pause. Only its errors are counted.
type plainWriter struct {
	client
	key string
}

func (w *plainWriter) Do(t *load.Tally) error {
	time.Sleep(writerPause)
	err := w.Call(&w.reply, "INCR", w.key)
	if err == nil && !isPositive(&w.reply) {
		t.Wrong("INCR answered %s", &w.reply)
	}
	return err
}

var errConflict = errors.New("the transaction ended with a conflict")

// pessimisticWorker counts each attempt as an operation or as a conflict. Any other error fails the run.
type pessimisticWorker struct {
	client
	contention
	rng *rand.Rand
	// committed has the value of each counter after this worker's last increment.
	committed []int64
}

func (w *pessimisticWorker) Do(t *load.Tally) error {
	counters := w.rng.Perm(w.counters)[:w.perTxn]
	if w.ascending {
		slices.Sort(counters)
	}
	err := w.attempt(counters)
	if errors.Is(err, errConflict) {
		t.Conflict()
		return w.Call(&w.reply, "ROLLBACK") // The reply is an error if the transaction has already ended.
	}
	if err == nil {
		t.Right()
	}
	return err
}

func (w *pessimisticWorker) attempt(counters []int) error {
	if _, err := w.call("BEGIN", "PESSIMISTIC"); err != nil {
		return err
	}
	next := slices.Clone(w.committed)
	for _, c := range counters {
		value, err := w.call("GET", w.key(c))
		if err != nil {
			return err
		}
		if value < w.committed[c] {
			return fmt.Errorf("%s is %d after this client committed %d", w.key(c), value, w.committed[c])
		}
		next[c] = value + 1
	}
	time.Sleep(w.work)
	for _, c := range counters {
		if _, err := w.call("SET", w.key(c), strconv.FormatInt(next[c], 10)); err != nil {
			return err
		}
	}
	if _, err := w.call("COMMIT"); err != nil {
		return err
	}
	w.committed = next
	return nil
}

// call runs a command. It returns the number in the reply, or 0 if there is none.
func (w *pessimisticWorker) call(args ...string) (int64, error) {
	switch err := w.Call(&w.reply, args...); {
	case err != nil:
		return 0, err
	case w.reply.IsError("CONFLICT"):
		return 0, errConflict
	case w.reply.Kind == resp.Error:
		return 0, fmt.Errorf("%s answered %s", args[0], &w.reply)
	case w.reply.Kind == resp.Bulk:
		return strconv.ParseInt(string(w.reply.Bytes), 10, 64)
	}
	return w.reply.Int, nil
}
