package keyspace

import (
	"kahuna/internal/base/codec"
	"kahuna/internal/net/rpc"
	"kahuna/internal/op"
	"kahuna/internal/state/fsm"
)

var countsRPC = rpc.NewMethod[rpc.Empty, countsResponse](rpc.KeyCounts)

// countsResponse has one element for each initialised replica of a node.
type countsResponse []fsm.KeyCounts

func init() { codec.RegisterPair((*countsResponse).encode, (*countsResponse).decode) }

func (m *countsResponse) encode(b []byte) []byte {
	b = codec.AppendUint(b, uint64(len(*m)))
	for _, c := range *m {
		b = op.AppendPosition(op.AppendPosition(b, c.From), c.To)
		b = codec.AppendUint(b, c.Epoch, c.Index)
		b = codec.AppendBool(b, c.Complete)
		for _, d := range c.Databases {
			b = codec.AppendUint(b, uint64(d.Keys), uint64(d.Expiring), uint64(d.MeanExpiry))
		}
	}
	return b
}

func (m *countsResponse) decode(d *codec.Decoder) {
	for range d.List() {
		c := fsm.KeyCounts{From: op.ReadPosition(d), To: op.ReadPosition(d), Epoch: d.Uint(), Index: d.Uint(), Complete: d.Bool()}
		for db := range c.Databases {
			c.Databases[db] = fsm.DatabaseCounts{Keys: int64(d.Uint()), Expiring: int64(d.Uint()), MeanExpiry: int64(d.Uint())}
		}
		*m = append(*m, c)
	}
}
