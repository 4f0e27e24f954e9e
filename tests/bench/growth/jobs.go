package growth

import "slices"

// The units of the jobs.
const (
	perCall     = "call"
	perKey      = "key"
	perChange   = "change"
	perElement  = "element"
	perClient   = "client"
	perCycle    = "cycle"
	perKilobyte = "kB"
)

// DataSets holds all jobs. A job that deletes the contents of its data set is the last one there.
var DataSets = []DataSet{
	{loadReplaced, replacedJobs},
	{loadDeleted, deletedJobs},
	{loadCoordination, coordinationJobs},
	{loadCollections, collectionJobs},
	{nil, slices.Concat(crowdJobs, largeValueJobs, writeJobs)},
}

var replacedJobs = []Job{
	call("strings-get", 1, matches("GET k/$id", newTag)).redis(),
	call("strings-mget", 3, matches("MGET k/$id few/"+uuid(0)+" few/"+uuid(1), newTag)).redis(),
	call("strings-set", len("OK"), reply("SET other/$id $new")).redis(),
	call("keys-get-asof", 1, matches("KGET k/$id ASOF $past", oldTag)),
	call("keys-compare-and-set", 1, positive(reply("SET cas a; KSET cas b IFEQ a"))),
	call("keys-page", few, matches("KPREFIX k/ AFTER k/8 LIMIT 10", newTag)),
	each("keys-list", perKey, all, listing("k/", newTag)).etcd(etcdListing("k/", "", newTag)),
	each("keys-list-asof", perKey, all, listing("k/ ASOF $past", oldTag)).etcd(etcdListing("k/", "past", oldTag)),
	each("keys-catch-up", perChange, all, catchUp("", newTag)).etcd(etcdCatchUp(false)),
	each("keys-catch-up-previous", perChange, all, catchUp("META", oldTag)).etcd(etcdCatchUp(true)),
	call("transactions-list-ten", few, listAndWrite).etcd(etcdListAndWrite),
	call("transactions-multi", 1, matches("WATCH k/$id; MULTI; GET k/$id; INCR count; EXEC", newTag)).redis(),
	call("scripting-list-ten", few, reply("EVALSHA $script 0")).after(loadScript(listScript)).etcd(etcdListAndWrite),
	call("generic-keys-prefix", few, reply("KEYS few/*")).redis(),
	call("generic-scan-prefix", few, iterate("SCAN $cursor MATCH few/* COUNT 1000")).redis(),
	each("generic-scan", perKey, all, iterate("SCAN $cursor MATCH k/* COUNT 1000")).redis(),
	call("generic-dbsize", 1, positive(reply("DBSIZE"))).redis(),
	call("server-info", 1, matches("INFO", "# Server")).redis(),
	call("cluster-keys-in-slot", 1, reply("SET {a} 1; CLUSTER GETKEYSINSLOT 15495 1")),
	call("cli-ping", 1, prints("ping", "PONG")),
	call("cli-status", 1, positive(prints("status", "healthy"))),
	call("cli-cli", 1, prints("cli GET k/$id", newTag)),
	call("cli-kv-get", 1, prints("kv get k/$id", newTag)),
	call("cli-kv-set", 1, causes("kv set written/$run $new", matches("GET written/$run", newTag))),
	each("cli-kv-list", perKey, all, prints("kv list k/", newTag)).etcd(etcdListing("k/", "", newTag)),
	each("cli-kv-watch", perChange, all, prints("kv watch --since $past --count $size k/", newTag)).etcd(etcdCatchUp(false)),
	each("cli-kv-export", perKey, all, prints("kv export k/", newTag)).etcd(etcdListing("k/", "", newTag)),
	each("cli-kv-export-asof", perKey, all, prints("kv export --as-of $past k/", oldTag)).etcd(etcdListing("k/", "past", oldTag)),
	each("cli-backup", perKey, all, checkedBackup),
	each("cli-backup-verify", perKey, all, reportsKeys("backup verify backup")).after(backUp),
	each("cli-restore", perKey, all, reportsKeys("restore backup --data-dir restored --sequence-skip 0")).after(backUp).once(),
	each("cli-recover", perKey, all, reportsKeys("recover survivor --data-dir recovered --sequence-skip 0")).after(restoreSurvivor).once(),
	call("console-overview", 1, page("", "n0")),
	call("console-folders", 1, page("keys", "few/")),
	call("console-folder", 1, page("keys?prefix=k/", "name=k")),
	call("console-search", 1, page("keys?prefix=few/&q="+uuid(0)[:8], uuid(0))),
	each("client-go-list", perKey, all, goClient(goList)).etcd(etcdListing("k/", "", newTag)),
	each("client-python-list", perKey, all, python(0)).after(findPython),
	each("client-node-list", perKey, all, node(0)).after(installNode),
	call("generic-list-after-flush", 1, reply("FLUSHALL ASYNC; SET k/one 1; KPREFIX k/ LIMIT 10", 1)).
		redisWith(reply("FLUSHALL ASYNC; SET k/one 1; KEYS k/*")).once().foreground(),
}

var deletedJobs = []Job{
	call("keys-list-among-deleted", few, listing("k/", newTag)).etcd(etcdListing("k/", "", newTag)),
	call("generic-scan-among-deleted", few, iterate("SCAN $cursor MATCH k/* COUNT 1000")).redis(),
	call("generic-randomkey-among-deleted", 1, positive(reply("RANDOMKEY"))).redis(),
	each("cli-kv-export-undo", perKey, all, prints("kv export --as-of $past --deleted-by $deleted k/", oldTag)).
		etcd(etcdListing("k/", "past", oldTag)),
	call("keys-get-revision", 1, getRevision).after(writeRevisions).etcd(etcdGetRevision),
	call("keys-history", few, matches("KHISTORY revised COUNT 10", oldTag)).after(writeRevisions),
	each("cli-kv-del-prefix", perKey, all, printsNumber("kv del --prefix doomed/")).
		after(func(e *Env) { e.put("doomed/", oldTag, e.Size) }).etcd(etcdDeletePrefix("doomed/")).once(),
}

var coordinationJobs = []Job{
	call("locks-cycle", 1, reply("LOCK mutex me 0 LEASE $session; UNLOCK mutex me")).etcd(etcdLock),
	call("locks-extend", 1, positive(reply("LOCKEXTEND lock/$id me "+hour))),
	call("locks-info-of-one-holder", 1, field("LOCKINFO shared OWNER $id", "holders")),
	each("locks-scan", perElement, tenth, iterate("LOCKSCAN $cursor MATCH lock/* COUNT 1000")),
	call("sequences-next", 1, positive(reply("SEQNEXT seq/$id"))),
	call("sequences-repeat", 1, positive(reply("SEQNEXT orders IDEM $id"))),
	each("sequences-scan", perElement, tenth, iterate("SEQSCAN $cursor MATCH seq/* COUNT 1000")),
	call("leases-renew", 1, reply("LEASE RENEW $lease")).after(requireGrownLease),
	call("leases-names", few, reply("LEASE NAMES $lease LIMIT 10", 1)).after(requireGrownLease),
	each("leases-info", perCall, leased, field("LEASE INFO $lease", "keys")).after(requireGrownLease).etcd(etcdLeaseInfo),
	call("cli-lock", 1, prints("lock job -- echo ran", "ran")),
	call("cli-lease", 1, prints("lease --key service=up -- echo ran", "ran")),
	each("cli-locks", perElement, tenth, prints("locks lock/*", "lock/")),
	call("cli-seq-next", 1, positive(printsNumber("seq next seq/$id"))),
	call("console-locks", 1, page("locks", "lock/")),
	call("console-lease", 1, page("locks/lease?id=$lease", "leased/")).after(requireGrownLease),
	call("console-sequences", 1, page("sequences", "seq/")),
	each("client-go-lock", perCycle, exactly(lockCycles), goClient(goLock)),
	each("client-python-lock", perCycle, exactly(lockCycles), python(lockCycles)).after(findPython),
	each("client-node-lock", perCycle, exactly(lockCycles), node(lockCycles)).after(installNode),
	each("leases-revoke", perKey, leased, reply("LEASE REVOKE $lease")).after(requireGrownLease).etcd(etcdRevoke).once(),
}

// The writes among these jobs keep the size of their collection.
var collectionJobs = []Job{
	call("hash-get", 1, positive(reply("HGET hash $id"))).redis(),
	call("hash-replace", 1, reply("HDEL hash $id; HSET hash $id $score")).redis(),
	call("hash-scan-page", 1, positive(reply("HSCAN hash 0 COUNT 10", 1))).redis(),
	each("hash-keys", perElement, half, reply("HKEYS hash")).redis(),
	call("console-hash", 1, page("keys/key?name=hash", `[0-9a-f]{8}-[0-9a-f]{4}-`)),
	call("list-rotate", len(uuid(0)), reply("LMOVE list list LEFT RIGHT")).redis(),
	call("list-index", len(uuid(0)), reply("LINDEX list $i")).redis(),
	call("set-replace", 1, reply("SREM set $id; SADD set $id")).redis(),
	call("set-random", few, reply("SRANDMEMBER set 10")).redis(),
	call("set-scan-page", 1, positive(reply("SSCAN set 0 COUNT 10", 1))).redis(),
	call("set-intersect-ten", few, reply("SINTER set ten")).redis(),
	call("sorted-set-rescore", 1, reply("ZADD zset CH $score $id")).redis(),
	call("sorted-set-range", few, reply("ZRANGE zset 500000000 +inf BYSCORE LIMIT 0 10")).redis(),
	call("sorted-set-scan-page", 1, positive(reply("ZSCAN zset 0 COUNT 10", 1))).redis(),
	call("stream-range", few, reply("XRANGE stream 1-$i + COUNT 10")).redis(),
	call("stream-pending", 1, positive(reply("XPENDING stream workers", 0))).redis(),
	call("stream-claim", 1, reply("XCLAIM stream workers other 0 1-$i")).redis(),
	call("server-memory-usage", 1, positive(reply("MEMORY USAGE zset"))).redis(),
	call("generic-rename-hash", len("OK"), reply("RENAME hash moved; RENAME moved hash")).redis(),
}

// Each run of these jobs, except for the limiter, writes to new keys.
var writeJobs = []Job{
	each("scripting-sliding-window", perCall, tenth, reply("EVALSHA $script 1 window $run $size")).after(fillWindow).redis(),
	each("hash-batches", perElement, half, batched("HSET hash/$run", "$id $score")).redis(),
	each("set-batches", perElement, half, batched("SADD set/$run", "$id")).redis(),
	each("sorted-set-batches", perElement, half, batched("ZADD zset/$run", "$score $id")).redis(),
	each("list-pipeline", perElement, half, pipelined("RPUSH list/$run $id")).redis(),
	each("stream-pipeline", perElement, half, pipelined("XADD stream/$run * id $id")).redis(),
	each("sorted-set-pipeline", perElement, half, pipelined("ZADD piped/$run $score $id")).redis(),
	each("cli-kv-import", perKey, all, causes("kv import --db 1 export", reply("SELECT 1; DBSIZE"))).
		after(writeExport(`{"key":"k/$id","value":"$new"}`, all)).once(),
	each("cli-kv-import-sorted-set", perElement, triple, causes("kv import export", reply("ZCARD uuids"))).
		after(writeExport(`{"key":"uuids","type":"zset","member":"$id","score":"$i"}`, triple)).once(),
	each("cli-import", perKey, all, causes("import --db 2 redis://$source/0", reply("SELECT 2; DBSIZE"))).
		after(fillSource(func(e *Env) { e.put("k/", newTag, e.Size) })).once(),
	each("cli-import-sorted-set", perElement, half, causes("import redis://$source/0", reply("ZCARD copied"))).
		after(fillSource(func(e *Env) { e.batches("ZADD copied", "$score $id", half(e.Size)) })).once(),
}

var largeValueJobs = []Job{
	call("generic-exists-large", 1, reply("EXISTS large")).after(setLarge).redis(),
	call("generic-type-large", 1, matches("TYPE large", "string")).after(setLarge).redis(),
	call("generic-ttl-large", 1, positive(reply("TTL large"))).after(setLarge).redis(),
	call("generic-expire-large", 1, reply("PEXPIRE large "+hour)).after(setLarge).redis(),
	each("strings-strlen-large", perCall, largeBytes, reply("STRLEN large")).after(setLarge).redis(),
	call("strings-getrange-large", 1, matches("GETRANGE large 0 9", newTag)).after(setLarge).redis(),
	each("strings-get-large", perKilobyte, largeKilobytes, getLarge).after(setLarge).redis(),
	// The second bit of every lower-case letter is set.
	call("bitmap-getbit-large", 1, reply("GETBIT large 1")).after(setLarge).redis(),
	call("bitmap-setbit-large", 1, reply("SETBIT large 1 0; SETBIT large 1 1; GETBIT large 1")).after(setLarge).redis(),
}

var crowdJobs = []Job{
	call("connection-ping", 1, matches("PING", "PONG")).after((*Env).openCrowd).redis(),
	each("pubsub-publish", perClient, crowd, publish).after(subscribe).redis(),
	each("list-wake", perClient, crowd, wakePoppers).after((*Env).openCrowd).redis(),
	each("keys-wake", perClient, crowd, wakeWatchers).after((*Env).openCrowd),
	each("locks-hand-over", perClient, crowd, handOver).after((*Env).openCrowd),
}
