package growth

import (
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"kahuna/tests/bench/system"
)

const (
	few  = 10        // the size of a result that does not grow
	hour = "3600000" // in milliseconds; a TTL that outlasts the jobs of a data set
	// valueBytesMax is the default of Kahuna's setting value-bytes-max.
	valueBytesMax = 4 << 20
	// leaseNamesMax is the most keys and locks that Kahuna attaches to one lease.
	leaseNamesMax = 20_000
)

// These functions derive a number of units from the size.
func all(size int) int            { return size }
func triple(size int) int         { return 3 * size }
func half(size int) int           { return size / 2 }
func leased(size int) int         { return min(size/5, leaseNamesMax) }
func tenth(size int) int          { return size / 10 }
func crowd(size int) int          { return size / SizeMin }
func largeBytes(size int) int     { return 10 * size }
func largeKilobytes(size int) int { return largeBytes(size) / 1000 }

func exactly(n int) func(int) int { return func(int) int { return n } }

// loadReplaced writes each key under k/ before and after $past, and ten keys under few/.
func loadReplaced(e *Env) {
	e.put("k/", oldTag, e.Size)
	e.mark("past")
	e.put("k/", newTag, e.Size)
	e.put("few/", newTag, few)
}

// loadDeleted deletes all keys under k/ between $past and $deleted, and then writes ten of them again.
func loadDeleted(e *Env) {
	e.put("k/", oldTag, e.Size)
	e.mark("past")
	if e.System == system.Etcd {
		etcdDeletePrefix("k/")(e)
	} else {
		e.batches("DEL", "k/$id", e.Size)
	}
	e.mark("deleted")
	e.put("k/", newTag, few)
}

// loadCoordination attaches keys to $lease, and grants the empty lease $session. On Kahuna it also creates locks,
// holders of one lock, sequences, and idempotency keys of one sequence.
func loadCoordination(e *Env) {
	if e.System == system.Etcd {
		e.etcdGrant("session")
		e.etcdPut("leased/", newTag, leased(e.Size), e.etcdGrant("lease"))
		return
	}
	e.marks["session"] = e.do("LEASE GRANT " + hour).Text
	e.marks["lease"] = e.do("LEASE GRANT " + hour).Text
	e.pipeline("KSET leased/$id $new LEASE $lease", leased(e.Size))
	for _, line := range []string{"LOCK lock/$id me " + hour, "LOCK shared $id " + hour + " SHARED", "SEQNEXT seq/$id", "SEQNEXT orders IDEM $id"} {
		e.pipeline(line, tenth(e.Size))
	}
}

// requireGrownLease skips a job at the sizes at which $lease has stopped growing.
func requireGrownLease(e *Env) {
	if leased(e.Size) == leased(e.Size-SizeMin) {
		e.ok(fmt.Errorf("%w: a lease holds at most %d keys; use a smaller --size", ErrUnavailable, leaseNamesMax))
	}
}

// loadCollections writes a collection of each type. All entries of the stream are pending.
func loadCollections(e *Env) {
	n := half(e.Size)
	e.batches("HSET hash", "$id $score", n)
	e.batches("RPUSH list", "$id", n)
	e.batches("SADD set", "$id", n)
	e.batches("SADD ten", "$id", few)
	e.batches("ZADD zset", "$score $id", n)
	e.pipeline("XADD stream 1-$i id $id", n)
	e.do("XGROUP CREATE stream workers 0")
	e.pipeline("XREADGROUP GROUP workers first COUNT 100 STREAMS stream >", n/100+1)
}

// writeRevisions writes the key "revised" many times, unless an earlier job has. Each value ends in its index.
func writeRevisions(e *Env) {
	if e.marks["unrevised"] != "" {
		return
	}
	e.mark("unrevised")
	if e.System == system.Etcd {
		e.etcdWriteRevisions()
		return
	}
	e.pipeline("KSET revised "+oldTag+"$i", tenth(e.Size))
}

func getRevision(e *Env) int {
	i := rand.IntN(tenth(e.Size))
	return count(e.call("KGET", "revised", "REV", strconv.Itoa(i+1)).Text == oldTag+strconv.Itoa(i))
}

// count returns 1 for true and 0 for false.
func count(b bool) int {
	if b {
		return 1
	}
	return 0
}

func setLarge(e *Env) {
	n := largeBytes(e.Size)
	if n > valueBytesMax {
		e.ok(fmt.Errorf("%w: a value of %d bytes exceeds the limit of %d; use a smaller --size", ErrUnavailable, n, valueBytesMax))
		return
	}
	e.call("SET", "large", text(newTag, n), "PX", hour)
}

func getLarge(e *Env) int { return figure(e.do("GET large")) / 1000 }

// listAndWrite lists ten keys and writes one, in an interactive transaction.
func listAndWrite(e *Env) int {
	listed := countPrefix(e.do("BEGIN; KPREFIX few/"), newTag)
	e.do("SET sum 10; COMMIT")
	return listed
}

const (
	listScript = `
local listed = #redis.call('KPREFIX', 'few/')[2]
redis.call('SET', 'sum', listed)
return listed`
	// windowScript admits a request at the time ARGV[1], and returns the number of requests in the window. The window
	// is a tenth of ARGV[2] long. One request arrives in each unit of time, so the window is always full.
	windowScript = `
local now, length = tonumber(ARGV[1]), math.floor(ARGV[2] / 10)
redis.call('ZREMRANGEBYSCORE', KEYS[1], '-inf', now - length)
local used = redis.call('ZCARD', KEYS[1])
if used >= length then return 0 end
redis.call('ZADD', KEYS[1], now, redis.sha1hex(ARGV[1]))
redis.call('PEXPIRE', KEYS[1], ` + hour + `)
return used + 1`
)

// loadScript returns a set-up that makes $script the digest of a script. It does nothing on etcd.
func loadScript(script string) func(*Env) {
	return func(e *Env) {
		if e.System != system.Etcd {
			e.marks["script"] = e.call("SCRIPT", "LOAD", script).Text
		}
	}
}

func fillWindow(e *Env) {
	loadScript(windowScript)(e)
	e.batches("ZADD window", "-$i $id", tenth(e.Size))
}

func batched(command, element string) step {
	return func(e *Env) int { return e.batches(command, element, half(e.Size)) }
}

func pipelined(line string) step {
	return func(e *Env) int { return e.pipeline(line, half(e.Size)) }
}

// writeExport returns a set-up that writes the file "export" for kv import, with a line for each unit.
func writeExport(line string, units func(size int) int) func(*Env) {
	return func(e *Env) {
		lines := []string{`{"kahuna-export":1}`}
		for i := range units(e.Size) {
			lines = append(lines, e.expand(line, i)...)
		}
		lines = append(lines, `{"kahuna-export-end":true}`, "")
		e.ok(os.WriteFile(filepath.Join(e.Dir, "export"), []byte(strings.Join(lines, "\n")), 0o600))
	}
}

func subscribe(e *Env) {
	e.openCrowd()
	e.wake([]string{"SUBSCRIBE news"}, func() {})
}

func publish(e *Env) int {
	const message = 2 // follows the kind and the channel
	return e.wake(nil, func() { e.do("PUBLISH news $new") }, message)
}

func wakePoppers(e *Env) int {
	return e.wake([]string{"BLPOP jobs 0"}, func() { e.batches("RPUSH jobs", "$id", len(e.crowd)) })
}

func wakeWatchers(e *Env) int {
	const changes = 1 // follow the timestamp
	e.mark("now")
	return e.wake([]string{"KCHANGES watched SINCE $now BLOCK 60000"}, func() { e.do("SET watched $new") }, changes)
}

// handOver passes a lock through a queue of all connections of the crowd.
func handOver(e *Env) int {
	e.do("LOCK turn first " + hour)
	return e.wake([]string{"LOCK turn $id " + hour + " WAIT 60000", "UNLOCK turn $id"}, func() { e.do("UNLOCK turn first") })
}
