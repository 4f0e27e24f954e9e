package importer

import (
	"context"
	"math"
	"slices"
	"strconv"
	"strings"

	"kahuna/client"
)

// dataType says how the keys of one type are copied. An item is one string of a value, as read
// returns it.
type dataType struct {
	// read is the command that returns all items; the key replaces its empty word. A small key is
	// read with it, in a batch.
	read []string
	// rebuild converts the reply to read, for a type whose value is not a list of strings. Such a type
	// has no write function, and its items are its elements.
	rebuild func(k *key, whole client.Reply) value
	// write returns the commands that add items to a key and set its expiry time. With replace, they
	// first remove the key's value.
	write func(k *key, items []string, replace bool) [][]string
	// warning returns a warning about a key, given its first items, or "". It may be nil.
	warning func(items []string) string

	// The other fields describe collections.

	perElement int // items per element
	// expansion is the largest ratio of the reply to read to the key's memory at the source.
	expansion int64
	// copyPages makes one attempt to copy a large key.
	copyPages func(*pager, context.Context) error
	// page is the command that reads a page.
	page string
	// hashOrder is set if page is a scan.
	hashOrder bool
	// byIndex is set if page takes a range of indexes, as read does. A concurrent change can then make it
	// miss elements.
	byIndex bool
	// appends is set if a repeated write adds its items again. The write then returns the length.
	appends bool
}

// Values of dataType.expansion.
const (
	// packedExpansion is that of integers, which can take two bytes in memory.
	packedExpansion = 6
	// compressedExpansion is that of a list with compressed nodes, and of a stream, which stores the field
	// names once for 100 entries.
	compressedExpansion = 128
)

// dataTypes has the supported types by their name in the reply to TYPE.
var dataTypes map[string]*dataType

func init() { // An initializer cannot refer to functions that read the variable.
	elements := (*pager).copyElements
	dataTypes = map[string]*dataType{
		typeString: {read: []string{"GET", ""}, write: setString, warning: hyperLogLogWarning},
		"hash": {read: []string{"HGETALL", ""}, write: addWith("HSET"),
			perElement: 2, expansion: packedExpansion, copyPages: elements, page: "HSCAN", hashOrder: true},
		"set": {read: []string{"SMEMBERS", ""}, write: addWith("SADD"),
			perElement: 1, expansion: packedExpansion, copyPages: elements, page: "SSCAN", hashOrder: true},
		"list": {read: []string{"LRANGE", "", "0", "-1"}, write: addWith("RPUSH"),
			perElement: 1, expansion: compressedExpansion, copyPages: elements, page: "LRANGE", byIndex: true, appends: true},
		"zset": {read: []string{"ZRANGE", "", "0", "-1", "WITHSCORES"}, write: addScored, warning: geoWarning,
			perElement: 2, expansion: packedExpansion, copyPages: elements, page: "ZRANGE", byIndex: true},
		"stream": {read: []string{"XINFO", "STREAM", "", "FULL", "COUNT", "0"}, rebuild: rebuildStream,
			perElement: 1, expansion: compressedExpansion, copyPages: (*pager).copyStream, page: "XRANGE"},
	}
}

func (t *dataType) readCommand(name string) []string {
	command := slices.Clone(t.read)
	command[slices.Index(command, "")] = name
	return command
}

// valueOf converts the reply to readCommand.
func (t *dataType) valueOf(k *key, whole client.Reply) value {
	if t.rebuild != nil {
		return t.rebuild(k, whole)
	}
	items := texts(whole)
	if len(items) == 0 {
		return value{key: k}
	}
	return value{k, t.write(k, items, true), len(items), items}
}

func setString(k *key, items []string, _ bool) [][]string {
	set := []string{"SET", k.name, items[0]}
	if k.expireAt > 0 {
		set = append(set, "PXAT", strconv.FormatInt(k.expireAt, 10))
	}
	return [][]string{set}
}

// withExpiry appends the command that sets the key's expiry time, if it has one. Every write does
// that, so that an interrupted copy expires too.
func (k *key) withExpiry(commands [][]string) [][]string {
	if k.expireAt == 0 {
		return commands
	}
	return append(commands, []string{"PEXPIREAT", k.name, strconv.FormatInt(k.expireAt, 10)})
}

// addWith returns the write function for a command that takes a key and items.
func addWith(command string) func(*key, []string, bool) [][]string {
	return func(k *key, items []string, replace bool) (commands [][]string) {
		if replace {
			commands = append(commands, []string{"DEL", k.name})
		}
		return k.withExpiry(append(commands, append([]string{command, k.name}, items...)))
	}
}

// addScored writes pairs of a member and a score. ZADD takes the score first.
func addScored(k *key, items []string, replace bool) [][]string {
	items = slices.Clone(items)
	for pair := range slices.Chunk(items, 2) {
		slices.Reverse(pair)
	}
	return addWith("ZADD")(k, items, replace)
}

// hyperLogLogWarning recognizes a HyperLogLog by its header of 16 bytes, whose fifth is the encoding.
func hyperLogLogWarning(items []string) string {
	if value := items[0]; len(value) >= 16 && strings.HasPrefix(value, "HYLL") && value[4] <= 1 {
		return warningHyperLogLog
	}
	return ""
}

// geoWarning recognizes the scores of GEOADD, which are integers of 52 bits. Those below 2^46 lie in
// one corner of Antarctica, and are far more likely to be counts or times.
func geoWarning(items []string) string {
	for i := 1; i < len(items); i += 2 {
		score, _ := strconv.ParseFloat(items[i], 64)
		if score < 1<<46 || score >= 1<<52 || score != math.Trunc(score) {
			return ""
		}
	}
	return warningGeo
}
