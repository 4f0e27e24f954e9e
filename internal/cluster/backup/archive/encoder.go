package archive

import (
	"crypto/rand"
	"encoding/binary"
	"encoding/json"
	"hash/crc32"

	"github.com/klauspost/compress/zstd"
)

// Encoder produces a backup file piece by piece. The caller adds frames, ends with End, and
// collects the output with Take as it goes.
type Encoder struct {
	out      []byte
	versions bool
	names    int64
	number   uint64 // The number of the last frame.
	zstd     *zstd.Encoder
	sealer   *sealer // It is nil without encryption.
}

// NewEncoder starts a file. It encrypts the file if secret is not empty.
func NewEncoder(h Header, secret string) (e *Encoder, err error) {
	e = &Encoder{out: []byte(magic), versions: h.Versions}
	if secret != "" {
		h.Salt = make([]byte, saltBytes)
		rand.Read(h.Salt) // never fails
		if e.sealer, h.KeyCheck, err = newSealer(secret, h.Salt); err != nil {
			return nil, err
		}
	}
	e.zstd, err = zstd.NewWriter(nil, zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithEncoderConcurrency(1),
		zstd.WithWindowSize(1<<20), zstd.WithEncoderCRC(false))
	if err != nil {
		return nil, err
	}
	header := mustJSON(h)
	if e.sealer != nil {
		e.sealer.header = header
	}
	e.frame(frameHeader, header)
	return e, nil
}

// Rows adds n encoded rows. They are op.RowVersions if Header.Versions is set, and else op.Rows.
func (e *Encoder) Rows(rows []byte, n int) {
	e.names += int64(n)
	switch {
	case n == 0:
	case e.versions:
		e.frame(frameVersions, rows)
	default:
		e.frame(frameRows, rows)
	}
}

// Meta adds an entry of the meta store.
func (e *Encoder) Meta(entry MetaEntry) { e.frame(frameMeta, mustJSON(entry)) }

// End adds the trailer.
func (e *Encoder) End() { e.frame(frameEnd, mustJSON(trailer{e.names})) }

// Take returns the output since the previous call. It is valid until the next frame is added.
func (e *Encoder) Take() []byte {
	out := e.out
	e.out = e.out[:0]
	return out
}

func (e *Encoder) frame(kind byte, content []byte) {
	start := len(e.out)
	e.out = append(append(e.out, make([]byte, frameHead)...), kind)
	body := len(e.out)
	e.number++
	if kind == frameHeader {
		e.out = append(e.out, content...)
	} else {
		e.out = e.zstd.EncodeAll(content, e.out)
	}
	if kind != frameHeader && e.sealer != nil {
		e.out = append(e.out[:body], e.sealer.seal(e.number, kind, e.out[body:])...)
	}
	stored := e.out[start+frameHead:]
	binary.BigEndian.PutUint32(e.out[start:], uint32(len(stored)))
	binary.BigEndian.PutUint32(e.out[start+4:], crc32.Update(uint32(e.number), castagnoli, stored))
}

// mustJSON encodes one of this package's structs, which cannot fail.
func mustJSON(v any) []byte {
	b, err := json.Marshal(v)
	if err != nil {
		panic(err)
	}
	return b
}
