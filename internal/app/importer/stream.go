package importer

import (
	"cmp"
	"strconv"

	"kahuna/client"
	"kahuna/internal/app/streamcopy"
)

// stream is a stream of the source.
type stream struct {
	*streamcopy.Stream
	info client.Reply // the reply to XINFO STREAM FULL
}

// field returns a field of a reply, or an empty reply if the source's version lacks it.
func field(r client.Reply, name string) client.Reply {
	return *cmp.Or(r.Field(name), &client.Reply{})
}

// part returns an element of a reply, or an empty reply.
func part(r client.Reply, i int) client.Reply {
	if i >= len(r.Parts) {
		return client.Reply{}
	}
	return r.Parts[i]
}

func decimal(n int64) string { return strconv.FormatInt(n, 10) }

func newStream(name string, info client.Reply) stream {
	return stream{streamcopy.Describe(name, &info), info}
}

// addLists adds the lists in s.info. The readers continue them, and are nil if they are complete.
func (s stream) addLists(entries streamcopy.Reader, pending func(group client.Reply) streamcopy.Reader) {
	s.Add(0, s.additions(field(s.info, "entries")), entries)
	for i, g := range s.groups() {
		var read streamcopy.Reader
		if pending != nil {
			read = pending(g)
		}
		s.Add(1+i, s.claims(g, field(g, "pending"), func(at int64) int64 { return at }), read)
	}
}

// rebuildStream returns the value of a small stream, from a reply to XINFO STREAM FULL with all lists.
func rebuildStream(k *key, info client.Reply) value {
	s := newStream(k.name, info)
	s.addLists(nil, nil)
	v := value{key: k}
	_ = s.Rebuild(func(commands ...[]string) error { // Neither this function nor a cursor can fail.
		v.commands = append(v.commands, commands...)
		return nil
	})
	v.commands, v.items = k.withExpiry(v.commands), s.Entries
	return v
}

func (s stream) groups() []client.Reply { return field(s.info, "groups").Parts }

// additions converts a list of entries.
func (s stream) additions(entries client.Reply) (all []streamcopy.Item) {
	for _, e := range entries.Parts {
		all = append(all, s.Entry(part(e, 0).Text, texts(part(e, 1))))
	}
	return all
}

// claims converts a list of a group's pending entries. Each has an ID, a consumer, a number from which
// deliveredAt derives the time of its last delivery, and a delivery count.
func (s stream) claims(group, pending client.Reply, deliveredAt func(int64) int64) (all []streamcopy.Item) {
	for _, p := range pending.Parts {
		all = append(all, s.Pending(field(group, "name").Text, part(p, 1).Text, part(p, 0).Text, decimal(deliveredAt(part(p, 2).Int)), decimal(part(p, 3).Int)))
	}
	return all
}
