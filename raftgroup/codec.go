package raftgroup

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"kahuna/internal/base/codec"
)

// Request kinds. A request is the kind (1 byte), the group (4 bytes, little endian) and the fields
// of the Raft message in declaration order. Integers are uvarints, and byte strings have a uvarint
// length prefix. A snapshot follows its request as a stream (snapshot_stream.go). Existing values
// must never change.
const (
	// Late copy: it names a term, and Raft skips the entries that it has (see adjustAppend).
	kindAppend byte = 0x01
	// Late copy: it names a term, in which a replica votes once.
	kindVote byte = 0x02
	// Late copy: it names a term, and at most postpones the replica's own campaign.
	kindPreVote byte = 0x03
	// Late copy: it names a term (see transferRequest). Without one it starts an election, which is safe.
	kindTimeoutNow byte = 0x04
	// Late copy: it names a term, and Raft never sees a snapshot that is behind the replica (see hasSnapshot).
	kindInstall byte = 0x05 // valid only with Network.Stream
	// Late copy: it only reads. The watermarks of a Piggyback only rise.
	kindConfirm byte = 0x06 // no group; a list of group (4 bytes), term (8 bytes)
	// Late copy: it names a term, and at most postpones an election by one heartbeat timeout.
	kindHeartbeats byte = 0x07 // no group; the sender's header, then the same list
	// Late copy: its parts are appends. See package bundle.
	kindBundle byte = 0x08 // no group; a message of package bundle
)

// A response starts with a status byte, followed by the fields or by the error text.
const (
	statusOK    byte = 0
	statusError byte = 1
)

const (
	requestHeaderBytes = 5
	termQueryBytes     = 12
	termQueriesMax     = 1 << 16
	// minEntryBytes is the smallest encoded entry. It bounds the allocation for a declared entry
	// count.
	minEntryBytes = 6
)

// ErrRemote means that the peer received the request and returned an error, whose text follows.
var ErrRemote = errors.New("remote error")

func putRequest(b []byte, kind byte, group uint32) []byte {
	return binary.LittleEndian.AppendUint32(append(b, kind), group)
}

// splitRequest separates the kind and the group from the payload.
func splitRequest(b []byte) (kind byte, group uint32, payload []byte, err error) {
	if len(b) < requestHeaderBytes {
		return 0, 0, nil, codec.ErrMalformed
	}
	return b[0], binary.LittleEndian.Uint32(b[1:]), b[requestHeaderBytes:], nil
}

func putHeader(b []byte, h raft.RPCHeader) []byte {
	b = append(b, byte(h.ProtocolVersion))
	return codec.AppendBytes(codec.AppendBytes(b, h.ID), h.Addr)
}

func decodeHeader(d *codec.Decoder) (h raft.RPCHeader) {
	h.ProtocolVersion = raft.ProtocolVersion(d.Byte())
	h.ID = d.Bytes()
	h.Addr = d.Bytes()
	return h
}

// encodeRequest appends the payload of a Raft request. It omits the deprecated fields Leader,
// Candidate and Peers. Raft uses the header instead, which this transport always sends.
func encodeRequest(b []byte, command any) []byte {
	switch m := command.(type) {
	case *raft.AppendEntriesRequest:
		return encodeAppend(b, m)
	case *raft.RequestVoteRequest:
		b = putHeader(b, m.RPCHeader)
		b = codec.AppendUint(b, m.Term, m.LastLogIndex, m.LastLogTerm)
		return codec.AppendBool(b, m.LeadershipTransfer)
	case *raft.RequestPreVoteRequest:
		b = putHeader(b, m.RPCHeader)
		return codec.AppendUint(b, m.Term, m.LastLogIndex, m.LastLogTerm)
	case *transferRequest:
		return codec.AppendUint(putHeader(b, m.RPCHeader), m.term)
	case *raft.InstallSnapshotRequest:
		b = putHeader(b, m.RPCHeader)
		b = append(b, byte(m.SnapshotVersion))
		b = codec.AppendUint(b, m.Term, m.LastLogIndex, m.LastLogTerm)
		return codec.AppendUint(codec.AppendBytes(b, m.Configuration), m.ConfigurationIndex)
	default:
		panic(fmt.Sprintf("cannot encode %T", command))
	}
}

func encodeAppend(b []byte, m *raft.AppendEntriesRequest) []byte {
	const numbersBytes = 32 // estimate for the integers of the request or of one entry
	size := numbersBytes + len(m.ID) + len(m.Addr)
	for _, e := range m.Entries {
		size += numbersBytes + len(e.Data)
	}
	b = putHeader(slices.Grow(b, size), m.RPCHeader)
	b = codec.AppendUint(b, m.Term, m.PrevLogEntry, m.PrevLogTerm, m.LeaderCommitIndex, uint64(len(m.Entries)))
	for _, e := range m.Entries {
		b = encodeEntry(b, e)
	}
	return b
}

func encodeEntry(b []byte, e *raft.Log) []byte {
	b = codec.AppendUint(b, e.Index, e.Term)
	b = append(b, byte(e.Type))
	b = codec.AppendBytes(codec.AppendBytes(b, e.Data), e.Extensions)
	if e.AppendedAt.IsZero() {
		return append(b, 0)
	}
	return binary.LittleEndian.AppendUint64(append(b, 1), uint64(e.AppendedAt.UnixNano()))
}

func decodeEntry(d *codec.Decoder, e *raft.Log) {
	e.Index, e.Term = d.Uint(), d.Uint()
	e.Type = raft.LogType(d.Byte())
	e.Data, e.Extensions = d.Bytes(), d.Bytes()
	if d.Bool() {
		e.AppendedAt = time.Unix(0, int64(d.Fixed64()))
	}
}

// decodeRequest decodes a Raft request of the given kind. Its byte slices alias b.
func decodeRequest(kind byte, b []byte) (any, error) {
	d := codec.NewDecoder(b)
	var command any
	switch kind {
	case kindAppend:
		command = decodeAppend(d)
	case kindVote:
		m := &raft.RequestVoteRequest{RPCHeader: decodeHeader(d)}
		m.Term, m.LastLogIndex, m.LastLogTerm = d.Uint(), d.Uint(), d.Uint()
		m.LeadershipTransfer = d.Bool()
		command = m
	case kindPreVote:
		m := &raft.RequestPreVoteRequest{RPCHeader: decodeHeader(d)}
		m.Term, m.LastLogIndex, m.LastLogTerm = d.Uint(), d.Uint(), d.Uint()
		command = m
	case kindTimeoutNow:
		command = &transferRequest{raft.TimeoutNowRequest{RPCHeader: decodeHeader(d)}, d.Uint()}
	case kindInstall:
		command = decodeInstall(d)
	default:
		return nil, fmt.Errorf("%w: kind %#x", codec.ErrMalformed, kind)
	}
	return command, d.End()
}

// decodeAppend accepts only entries that are contiguous and follow the previous entry. Raft sends
// no others, and adjustAppend relies on that.
func decodeAppend(d *codec.Decoder) *raft.AppendEntriesRequest {
	m := &raft.AppendEntriesRequest{RPCHeader: decodeHeader(d)}
	m.Term, m.PrevLogEntry, m.PrevLogTerm, m.LeaderCommitIndex = d.Uint(), d.Uint(), d.Uint(), d.Uint()
	n := d.Uint()
	if n > uint64(len(d.Rest())/minEntryBytes) {
		d.Fail()
	}
	if d.Bad() || n == 0 {
		return m
	}
	entries := make([]raft.Log, n)
	m.Entries = make([]*raft.Log, n)
	index := m.PrevLogEntry
	for i := range entries {
		decodeEntry(d, &entries[i])
		index++
		if entries[i].Index != index || index == 0 || !validEntry(&entries[i]) {
			d.Fail()
			return m
		}
		m.Entries[i] = &entries[i]
	}
	return m
}

func validEntry(e *raft.Log) bool {
	switch e.Type {
	case raft.LogCommand, raft.LogNoop, raft.LogBarrier:
		return true
	case raft.LogConfiguration:
		return validConfiguration(e.Data)
	default:
		return false
	}
}

func decodeInstall(d *codec.Decoder) *raft.InstallSnapshotRequest {
	m := &raft.InstallSnapshotRequest{RPCHeader: decodeHeader(d)}
	m.SnapshotVersion = raft.SnapshotVersion(d.Byte())
	m.Term, m.LastLogIndex, m.LastLogTerm = d.Uint(), d.Uint(), d.Uint()
	m.Configuration, m.ConfigurationIndex = d.Bytes(), d.Uint()
	if !d.Bad() && !validConfiguration(m.Configuration) {
		d.Fail()
	}
	return m
}

// validConfiguration reports whether b is a valid configuration. raft.DecodeConfiguration panics on
// an invalid one.
func validConfiguration(b []byte) (ok bool) {
	defer func() {
		if recover() != nil {
			ok = false
		}
	}()
	raft.DecodeConfiguration(b)
	return true
}

func encodeError(err error) []byte {
	return append([]byte{statusError}, err.Error()...)
}

// encodeResponse encodes Raft's response. It omits the header, which Raft ignores in responses.
func encodeResponse(r raft.RPCResponse) []byte {
	if r.Error != nil {
		return encodeError(r.Error)
	}
	b := []byte{statusOK}
	switch m := r.Response.(type) {
	case *raft.AppendEntriesResponse:
		b = codec.AppendUint(b, m.Term, m.LastLog)
		return codec.AppendBool(codec.AppendBool(b, m.Success), m.NoRetryBackoff)
	case *raft.RequestVoteResponse:
		return codec.AppendBool(codec.AppendUint(b, m.Term), m.Granted)
	case *raft.RequestPreVoteResponse:
		return codec.AppendBool(codec.AppendUint(b, m.Term), m.Granted)
	case *raft.InstallSnapshotResponse:
		return codec.AppendBool(codec.AppendUint(b, m.Term), m.Success)
	case *raft.TimeoutNowResponse:
		return b
	default:
		return encodeError(fmt.Errorf("cannot encode %T", r.Response))
	}
}

// responseBody strips the status byte. It returns the peer's error as ErrRemote.
func responseBody(b []byte) ([]byte, error) {
	switch {
	case len(b) > 0 && b[0] == statusOK:
		return b[1:], nil
	case len(b) > 0 && b[0] == statusError:
		return nil, fmt.Errorf("%w: %s", ErrRemote, b[1:])
	default:
		return nil, codec.ErrMalformed
	}
}

// decodeResponse decodes b into out. After an error, out must not be used.
func decodeResponse(b []byte, out any) error {
	body, err := responseBody(b)
	if err != nil {
		return err
	}
	d := codec.NewDecoder(body)
	switch m := out.(type) {
	case *raft.AppendEntriesResponse:
		m.Term, m.LastLog = d.Uint(), d.Uint()
		m.Success, m.NoRetryBackoff = d.Bool(), d.Bool()
	case *raft.RequestVoteResponse:
		m.Term, m.Granted = d.Uint(), d.Bool()
	case *raft.RequestPreVoteResponse:
		m.Term, m.Granted = d.Uint(), d.Bool()
	case *raft.InstallSnapshotResponse:
		m.Term, m.Success = d.Uint(), d.Bool()
	case *raft.TimeoutNowResponse:
	default:
		return fmt.Errorf("cannot decode %T", out)
	}
	return d.End()
}
