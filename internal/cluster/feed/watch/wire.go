package watch

import (
	"time"

	"kahuna/internal/base/codec"
	"kahuna/internal/net/longpoll"
	"kahuna/internal/net/rpc"
	"kahuna/internal/op"
)

var (
	updateMethod = longpoll.NewMethod[updateRequest, rpc.Empty](rpc.WatchUpdate)
	// pollMethod returns the IDs of the prefixes that have changed.
	pollMethod = longpoll.NewMethod[pollRequest, longpoll.Numbers](rpc.WatchPoll)
)

// updateRequest adds prefixes to a session, which it opens if first is set.
type updateRequest struct {
	session  longpoll.ID
	first    bool
	prefixes []watchedPrefix
}

type watchedPrefix struct {
	id     uint64
	space  op.Space
	prefix string
}

func (m *updateRequest) Append(b []byte) []byte {
	b = codec.AppendUint(codec.AppendBool(m.session.Append(b), m.first), uint64(len(m.prefixes)))
	for _, p := range m.prefixes {
		b = codec.AppendBytes(codec.AppendUint(b, p.id, uint64(p.space)), p.prefix)
	}
	return b
}

func (m *updateRequest) Decode(d *codec.Decoder) {
	m.session, m.first = longpoll.DecodeID(d), d.Bool()
	for range d.List() {
		m.prefixes = append(m.prefixes, watchedPrefix{d.Uint(), op.Space(d.Uint()), d.Text()})
	}
}

// pollRequest removes prefixes from a session and waits for a change of the others.
type pollRequest struct {
	session longpoll.ID
	timeout time.Duration
	removed longpoll.Numbers
}

func (m *pollRequest) Append(b []byte) []byte {
	return m.removed.Append(longpoll.AppendTimeout(m.session.Append(b), m.timeout))
}

func (m *pollRequest) Decode(d *codec.Decoder) {
	m.session, m.timeout = longpoll.DecodeID(d), longpoll.DecodeTimeout(d, time.Minute)
	m.removed.Decode(d)
}
