package archive

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io"

	"github.com/klauspost/compress/zstd"

	"kahuna/internal/op"
)

// Reader reads one backup file.
type Reader struct {
	Header
	name   string
	in     *bufio.Reader
	legacy bool    // The file has format 1, whose names have no database prefix.
	sealer *sealer // It is nil without encryption.
	number uint64  // The number of the last frame. It stays 0 in format 1.
	names  int64
	offset int64
}

// NewReader reads the header of a backup. name appears in errors, all of which match ErrFile.
// An encrypted file needs its key among secrets.
func NewReader(in io.Reader, name string, secrets ...string) (*Reader, error) {
	r := &Reader{name: name, in: bufio.NewReader(in), offset: int64(len(magic))}
	if err := r.readMagic(); err != nil {
		return nil, err
	}
	kind, header, err := r.frame()
	if err != nil {
		return nil, err
	}
	if kind != frameHeader || json.Unmarshal(header, &r.Header) != nil {
		return nil, r.errorf("the header is corrupt")
	}
	if !r.Encrypted() {
		return r, nil
	}
	if r.legacy { // The frames of format 1 would be read without authentication.
		return nil, r.errorf("the file was modified: its header says that it is encrypted, but its format has no encryption")
	}
	if err := r.findKey(secrets); err != nil {
		return nil, err
	}
	r.sealer.header = header
	return r, nil
}

// findKey sets r.sealer for the secret that the file was written with. It skips empty secrets.
func (r *Reader) findKey(secrets []string) error {
	problem := "the file is encrypted; set backup-encryption-key to the key that it was written with"
	for _, secret := range secrets {
		if secret == "" {
			continue
		}
		sealer, check, err := newSealer(secret, r.Salt)
		if err != nil {
			return r.errorf("%w", err)
		}
		if bytes.Equal(check, r.KeyCheck) {
			r.sealer = sealer
			return nil
		}
		problem = "the file was encrypted with another key; set backup-encryption-key or backup-encryption-key-alternate to that one"
	}
	return r.errorf("%s", problem)
}

func (r *Reader) readMagic() error {
	first := make([]byte, len(magic))
	switch n, err := io.ReadFull(r.in, first); {
	case err != nil && !isEOF(err):
		return r.errorf("%w", err)
	case string(first) == magic:
	case string(first) == magicV1:
		r.legacy = true
	case bytes.HasPrefix(first, []byte("\x1f\x8b")):
		return r.errorf("the file is gzip-compressed; decompress it first")
	case n == len(magic) && bytes.HasPrefix(first, []byte(magicPrefix)):
		return r.errorf("the format is newer than this version of Kahuna; restore with a newer version")
	default:
		return r.errorf("not a Kahuna backup")
	}
	return nil
}

// Offset returns the number of bytes read so far.
func (r *Reader) Offset() int64 { return r.offset }

// Names returns the number of rows read so far.
func (r *Reader) Names() int64 { return r.names }

func (r *Reader) errorf(format string, args ...any) error { return fileError(r.name, format, args...) }

func fileError(name, format string, args ...any) error {
	return fmt.Errorf("%w %s: %w", ErrFile, name, fmt.Errorf(format, args...))
}

func isEOF(err error) bool { return errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) }

func (r *Reader) readFull(b []byte) error {
	switch _, err := io.ReadFull(r.in, b); {
	case isEOF(err):
		return r.errorf("the file is truncated; the backup or its copy is incomplete")
	case err != nil:
		return r.errorf("%w", err)
	}
	return nil
}

// frame reads one frame as it is stored.
func (r *Reader) frame() (kind byte, content []byte, err error) {
	var head [frameHead]byte
	if err := r.readFull(head[:]); err != nil {
		return 0, nil, err
	}
	size := binary.BigEndian.Uint32(head[:])
	if size == 0 || size > frameBytesMax {
		return 0, nil, r.errorf("the file is corrupt: invalid frame length %d", size)
	}
	content = make([]byte, size)
	if err := r.readFull(content); err != nil {
		return 0, nil, err
	}
	if !r.legacy {
		r.number++
	}
	if crc32.Update(uint32(r.number), castagnoli, content) != binary.BigEndian.Uint32(head[4:]) {
		return 0, nil, r.errorf("the file is corrupt: checksum mismatch after %d bytes", r.offset)
	}
	r.offset += frameHead + int64(size)
	return content[0], content[1:], nil
}

// plainFrame reads, decrypts and decompresses one frame.
func (r *Reader) plainFrame(d *zstd.Decoder) (kind byte, content []byte, err error) {
	start := r.offset
	if kind, content, err = r.frame(); err != nil || r.legacy {
		return kind, content, err
	}
	if r.sealer != nil {
		if content, err = r.sealer.open(r.number, kind, content); err != nil {
			return 0, nil, r.errorf("the file was modified: authentication failed after %d bytes", start)
		}
	}
	if content, err = d.DecodeAll(content, nil); err != nil {
		return 0, nil, r.errorf("the file is corrupt after %d bytes: %w", start, err)
	}
	return kind, content, nil
}

// Contents calls rows and entry for the remaining frames, and verifies the trailer. The callbacks
// own their arguments. Unless Header.Versions is set, the rows have timestamp 0.
func (r *Reader) Contents(rows func([]op.RowVersion) error, entry func(MetaEntry) error) error {
	d, err := zstd.NewReader(nil, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxMemory(frameBytesMax))
	if err != nil {
		return err
	}
	defer d.Close()
	for {
		kind, content, err := r.plainFrame(d)
		if err != nil {
			return err
		}
		switch kind {
		case frameRows, frameVersions:
			all, bad := DecodeRows(content, kind == frameVersions)
			if bad != nil {
				return r.errorf("%w", bad)
			}
			r.names += int64(len(all))
			if r.legacy { // The names of format 1 belong to database 0.
				for i := range all {
					all[i].Name.Key = op.DB(0).Qualify(all[i].Name.Key)
				}
			}
			err = rows(all)
		case frameMeta:
			var e MetaEntry
			if err := json.Unmarshal(content, &e); err != nil {
				return r.errorf("%w", err)
			}
			err = entry(e)
		case frameEnd:
			return r.finish(content)
		default:
			return r.errorf("unknown frame type %d; restore with a newer version of Kahuna", kind)
		}
		if err != nil {
			return err
		}
	}
}

func (r *Reader) finish(content []byte) error {
	var t trailer
	if err := json.Unmarshal(content, &t); err != nil || t.Names != r.names {
		return r.errorf("the file has %d keys but its trailer says %d", r.names, t.Names)
	}
	if _, err := r.in.ReadByte(); !r.legacy && err == nil {
		return r.errorf("the backup ends after %d bytes, but more data follows; keep each backup in its own file", r.offset)
	}
	return nil
}

// DecodeRows decodes op.RowVersions, or op.Rows, which get timestamp 0. The result aliases b.
func DecodeRows(b []byte, versions bool) ([]op.RowVersion, error) {
	if versions {
		return op.DecodeRowVersions(b)
	}
	rows, err := op.DecodeRows(b)
	all := make([]op.RowVersion, len(rows))
	for i := range rows {
		all[i].Row = rows[i]
	}
	return all, err
}
