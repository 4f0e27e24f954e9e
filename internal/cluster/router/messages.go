package router

import (
	"slices"

	"kahuna/internal/base/codec"
	"kahuna/internal/cluster/partition"
	"kahuna/internal/cluster/placement"
	"kahuna/internal/net/rpc"
	"kahuna/internal/op"
	"kahuna/internal/state/fsm"
	"kahuna/internal/storage"
	"kahuna/mvcc"
)

var (
	// The responses of these methods have the format of EncodeResponse.
	writeMethod         = rpc.NewMethod[writeRequest, rpc.Raw](rpc.Write)
	writeV1Method       = rpc.NewMethod[writeRequest, rpc.Raw](rpc.WriteV1)
	readMethod          = rpc.NewMethod[readRequest, rpc.Raw](rpc.Read)
	readSnapshotsMethod = rpc.NewMethod[readSnapshotsRequest, rpc.Raw](rpc.ReadSnapshots)

	scanMethod  = rpc.NewMethod[scanRequest, scanResponse](rpc.ScanPartitions)
	closeMethod = rpc.NewMethod[closeRequest, closeResponse](rpc.CloseTimestamp)
)

// writeRequest carries write batches for one partition.
type writeRequest struct {
	partition uint32
	id        fsm.RequestID
	batches   []fsm.RequestBatch
	// encoded is the encoding of batches. The leader copies it into the log entry.
	encoded []byte
}

func (m *writeRequest) Append(b []byte) []byte {
	b = slices.Grow(b, len(m.encoded)+128) // Leave room for the header and the recipient.
	b = codec.AppendUint(b, uint64(m.partition), uint64(m.id.Incarnation), uint64(m.id.Slot), m.id.Seq, uint64(len(m.batches)))
	return append(b, m.encoded...)
}

func (m *writeRequest) Decode(d *codec.Decoder) {
	m.partition = d.Uint32()
	m.id = fsm.RequestID{Incarnation: op.Timestamp(d.Uint()), Slot: byte(d.Uint()), Seq: d.Uint()}
	count := int(d.UintMax(BatchOpsMax))
	m.encoded = d.Rest()
	m.batches = decodeBatches(d, count)
	if count == 0 || m.id.Incarnation == 0 || m.id.Seq == 0 {
		d.Fail()
	}
}

// readRequest carries reads of one partition at one timestamp, which may be mvcc.Latest.
type readRequest struct {
	partition uint32
	at        op.Timestamp
	ops       []op.Op
}

func (m *readRequest) Append(b []byte) []byte {
	return fsm.AppendBatch(codec.AppendUint(b, uint64(m.partition), uint64(m.at)), m.ops)
}

func (m *readRequest) Decode(d *codec.Decoder) {
	*m = readRequest{d.Uint32(), op.Timestamp(d.Uint()), decodeReads(d)}
}

// readSnapshotsRequest carries batches of reads of one partition, each at its own timestamp.
type readSnapshotsRequest struct {
	partition uint32
	reads     []partition.SnapshotRead
}

func (m *readSnapshotsRequest) Append(b []byte) []byte {
	b = codec.AppendUint(b, uint64(m.partition), uint64(len(m.reads)))
	for _, read := range m.reads {
		b = fsm.AppendBatch(codec.AppendUint(b, uint64(read.At)), read.Ops)
	}
	return b
}

func (m *readSnapshotsRequest) Decode(d *codec.Decoder) {
	m.partition = d.Uint32()
	m.reads = make([]partition.SnapshotRead, d.UintMax(BatchOpsMax))
	if len(m.reads) == 0 {
		d.Fail()
	}
	for i := range m.reads {
		read := &m.reads[i]
		read.At, read.Ops = op.Timestamp(d.Uint()), decodeReads(d)
		if read.At == 0 || len(read.Ops) == 0 {
			d.Fail()
		}
	}
}

// scanRequest asks for one page of an ordered snapshot scan over parts of several partitions.
type scanRequest struct {
	at    op.Timestamp
	scan  *op.Scan
	parts []placement.Range // Only ID, From and To are sent.
}

func (m *scanRequest) Append(b []byte) []byte {
	b = fsm.AppendBatch(codec.AppendUint(b, uint64(m.at)), fsm.RequestBatch{m.scan})
	for i := range m.parts {
		p := &m.parts[i]
		b = op.AppendPosition(op.AppendPosition(codec.AppendUint(b, uint64(p.ID)), p.From), p.To)
	}
	return b
}

func (m *scanRequest) Decode(d *codec.Decoder) {
	m.at = op.Timestamp(d.Uint())
	if ops := decodeReads(d); len(ops) == 1 {
		m.scan, _ = ops[0].(*op.Scan)
	}
	for d.More() {
		m.parts = append(m.parts, placement.Range{ID: d.Uint32(), From: op.ReadPosition(d), To: op.ReadPosition(d)})
	}
	if m.at == mvcc.Latest || m.scan == nil || !m.scan.ByName || !storage.NameIndexed(m.scan.Space) || len(m.parts) == 0 {
		d.Fail()
	}
}

// scanResponse is empty on the wire if the node could not scan the partitions together.
type scanResponse struct {
	ok     bool
	result op.Result
}

func (m *scanResponse) Append(b []byte) []byte {
	if !m.ok {
		return b
	}
	return op.AppendResult(b, &m.result)
}

func (m *scanResponse) Decode(d *codec.Decoder) {
	m.ok = d.More()
	if m.ok {
		m.result = decodeWith(d, op.DecodeResult)
	}
}

// closeRequest lists the partitions in which the leader should close a fresh timestamp.
type closeRequest []uint32

func (m *closeRequest) Append(b []byte) []byte {
	for _, id := range *m {
		b = codec.AppendUint(b, uint64(id))
	}
	return b
}

func (m *closeRequest) Decode(d *codec.Decoder) {
	for d.More() && len(*m) < closeMax {
		*m = append(*m, d.Uint32())
	}
}

type closeResponse struct {
	at op.Timestamp
	// indexes holds, for each partition of the request, 1 + the log index that a replica must have
	// applied, or 0 if the timestamp was not closed.
	indexes []uint64
}

func (m *closeResponse) Append(b []byte) []byte {
	return codec.AppendUint(codec.AppendUint(b, uint64(m.at)), m.indexes...)
}

func (m *closeResponse) Decode(d *codec.Decoder) {
	for m.at = op.Timestamp(d.Uint()); d.More(); {
		m.indexes = append(m.indexes, d.Uint())
	}
}

// decodeWith reads one value from d with a function that returns the unread bytes.
func decodeWith[T any](d *codec.Decoder, decode func([]byte) (T, []byte, error)) T {
	v, rest, err := decode(d.Rest())
	if err != nil {
		d.Fail()
		var zero T
		return zero
	}
	d.Take(len(d.Rest()) - len(rest))
	return v
}

// decodeBatches reads count batches, none of which may be empty.
func decodeBatches(d *codec.Decoder, count int) []fsm.RequestBatch {
	batches := make([]fsm.RequestBatch, count)
	for i := range batches {
		batches[i] = decodeWith(d, fsm.DecodeBatch)
		if len(batches[i]) == 0 {
			d.Fail()
		}
	}
	return batches
}

// decodeReads reads a batch that must contain only read-only operations.
func decodeReads(d *codec.Decoder) []op.Op {
	ops := decodeWith(d, fsm.DecodeBatch)
	if slices.ContainsFunc(ops, func(o op.Op) bool { return !o.ReadOnly() }) {
		d.Fail()
	}
	return ops
}
