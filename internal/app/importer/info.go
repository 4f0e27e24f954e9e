package importer

import (
	"cmp"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"kahuna/client"
)

// info holds the fields of a server's INFO. If the user may not run INFO, it has only a few fields
// of HELLO.
type info map[string]string

// Values of info.mode.
const (
	modeCluster  = "cluster"
	modeSentinel = "sentinel"
)

// infoCommands return the fields of a source.
var infoCommands = [][]string{{"INFO"}, {"INFO", "commandstats"}}

// parseInfo parses replies to INFO. An error reply has no fields.
func parseInfo(replies ...client.Reply) info {
	fields := info{}
	for _, reply := range replies {
		if reply.Err() != nil {
			continue
		}
		for line := range strings.Lines(reply.Text) {
			if name, value, ok := strings.Cut(strings.TrimSpace(line), ":"); ok {
				fields[name] = value
			}
		}
	}
	return fields
}

// helloCommands replace infoCommands for a user without INFO. Every user may send HELLO since Redis 6, and only Kahuna
// accepts REPLYTIME.
var helloCommands = [][]string{{"HELLO", "2"}, {"HELLO", "2", "REPLYTIME"}}

// parseHello parses the replies to helloCommands.
func parseHello(replies ...client.Reply) info {
	fields := info{"denied": "1"}
	for _, reply := range replies {
		for _, name := range []string{"mode", "role", "cluster-state"} {
			if value := reply.Field(name); value != nil {
				fields[name] = value.Text
			}
		}
	}
	return fields
}

// isKahuna reports whether the server is Kahuna.
func (i info) isKahuna() bool { return i["kahuna_version"] != "" || i["cluster-state"] != "" }

// denied reports whether the fields come from HELLO.
func (i info) denied() bool { return i["denied"] != "" }

func (i info) number(name string) int64 {
	n, _ := strconv.ParseInt(i[name], 10, 64) // It is 0 if the field is absent.
	return n
}

// mode returns modeCluster, modeSentinel or another word. Valkey calls the field server_mode.
func (i info) mode() string {
	if i["cluster_enabled"] == "1" {
		return modeCluster
	}
	return cmp.Or(i["redis_mode"], i["server_mode"], i["mode"])
}

// checkCurrent returns an error unless the server has current data.
func (i info) checkCurrent() error {
	switch {
	case i.mode() == modeSentinel:
		return fmt.Errorf("this is a Sentinel, which has no keys; import from its master %s", subfields(i["master0"])["address"])
	case i["role"] != "slave" && i["role"] != "replica":
		return nil
	case i.mode() == modeCluster:
		return fmt.Errorf("%w: this node of the cluster is a replica", errSourceChanged)
	case i.denied():
		return errors.New("this is a replica, and only INFO shows whether it is current; allow INFO, or import from its master")
	case i["master_link_status"] != "up":
		return fmt.Errorf("this replica is not connected to its master %s:%s, so it may lack keys; import from the master, or, "+
			"if that is lost, send the replica REPLICAOF NO ONE", i["master_host"], i["master_port"])
	}
	return nil
}

// checkSameData returns errSourceChanged if the databases dbs, whose sizes are those of an earlier INFO,
// may have been replaced or flushed since.
func (i info) checkSameData(earlier info, dbs map[int]keyspace) error {
	if i["run_id"] != earlier["run_id"] || i["master_replid"] != earlier["master_replid"] {
		return fmt.Errorf("%w: the server or its master was replaced", errSourceChanged)
	}
	called := func(command string) bool {
		return subfields(i["cmdstat_"+command])["calls"] != subfields(earlier["cmdstat_"+command])["calls"]
	}
	flushed, now := called("flushall") || called("swapdb"), i.databases()
	for db, before := range dbs {
		switch {
		case i["cmdstat_scan"] == "": // The server does not count commands.
			flushed = flushed || now[db].keys == 0 && before.persistent > 0
		case called("flushdb"): // It may have concerned a database that is not copied.
			flushed = flushed || now[db].keys < before.keys
		}
	}
	if flushed {
		return fmt.Errorf("%w: a database was flushed or swapped", errSourceChanged)
	}
	return nil
}

// keyspace counts the keys of one or more databases.
type keyspace struct {
	keys            int64
	persistent      int64 // keys without an expiry time
	withFieldExpiry int64 // hashes that have a field with an expiry time
}

func (k *keyspace) add(other keyspace) {
	k.keys += other.keys
	k.persistent += other.persistent
	k.withFieldExpiry += other.withFieldExpiry
}

// databases returns the databases that have keys, by number.
func (i info) databases() map[int]keyspace {
	all := map[int]keyspace{}
	for name, value := range i {
		number, isDatabase := strings.CutPrefix(name, "db")
		db, err := strconv.Atoi(number)
		if !isDatabase || err != nil {
			continue
		}
		counts := subfields(value)
		all[db] = keyspace{
			keys:            counts.number("keys"),
			persistent:      counts.number("keys") - counts.number("expires"),
			withFieldExpiry: counts.number("subexpiry") + counts.number("keys_with_volatile_items"), // Redis, Valkey
		}
	}
	return all
}

// subfields parses a value of the form a=1,b=2.
func subfields(value string) info {
	fields := info{}
	for pair := range strings.SplitSeq(value, ",") {
		name, value, _ := strings.Cut(pair, "=")
		fields[name] = value
	}
	return fields
}
