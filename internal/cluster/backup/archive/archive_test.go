package archive

import (
	"bytes"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"slices"
	"strings"
	"testing"

	"kahuna/internal/op"
)

const testSecret = "a secret of sufficient length"

var testValue = []byte(strings.Repeat("confidential ", 1000))

// encode returns the parts of a file: the start with the header, two frames of rows, and the
// trailer.
func encode(t *testing.T, secret string) (parts [][]byte) {
	t.Helper()
	e, err := NewEncoder(Header{ID: 7, Cluster: "c"}, secret)
	if err != nil {
		t.Fatal(err)
	}
	parts = append(parts, bytes.Clone(e.Take()))
	for _, key := range []string{"a", "b"} {
		e.Rows(op.AppendRow(nil, &op.Row{Name: op.Key([]byte(key)), Value: testValue}), 1)
		parts = append(parts, bytes.Clone(e.Take()))
	}
	e.End()
	return append(parts, e.Take())
}

func read(secret string, parts ...[]byte) (keys string, err error) {
	r, err := NewReader(bytes.NewReader(slices.Concat(parts...)), "file", secret)
	if err != nil {
		return "", err
	}
	err = r.Contents(func(rows []op.RowVersion) error {
		if bytes.Equal(rows[0].Value, testValue) {
			keys += string(rows[0].Name.Key)
		}
		return nil
	}, nil)
	return keys, err
}

// withChecksum returns a copy of a frame whose checksum is valid at a position in the file.
func withChecksum(frame []byte, number uint32) []byte {
	frame = bytes.Clone(frame)
	binary.BigEndian.PutUint32(frame[4:], crc32.Update(number, castagnoli, frame[frameHead:]))
	return frame
}

// format1 is encode for the format of release 1.0.0, which has neither compression nor frame numbers.
func format1(t *testing.T) (parts [][]byte) {
	t.Helper()
	frame := func(kind byte, content []byte) []byte {
		b := binary.BigEndian.AppendUint32(nil, uint32(1+len(content)))
		return withChecksum(slices.Concat(b, []byte{0, 0, 0, 0, kind}, content), 0)
	}
	parts = append(parts, slices.Concat([]byte(magicV1), frame(frameHeader, mustJSON(Header{ID: 7, Cluster: "c"}))))
	for _, key := range []string{"a", "b"} {
		parts = append(parts, frame(frameRows, op.AppendRow(nil, &op.Row{Name: op.Key([]byte(key)), Value: testValue})))
	}
	return append(parts, frame(frameEnd, mustJSON(trailer{2})))
}

func TestFormats(t *testing.T) {
	for _, c := range []struct{ secret, magic string }{{"", magicV1}, {"", magic}, {testSecret, magic}} {
		file := slices.Concat(encode(t, c.secret)...)
		if c.magic == magicV1 {
			file = slices.Concat(format1(t)...)
		}
		if keys, err := read(c.secret, file); keys != "ab" || err != nil || !bytes.HasPrefix(file, []byte(c.magic)) {
			t.Errorf("%+v: read %q, %v from a file that starts with %.16q", c, keys, err, file)
		}
		if compressed := len(file) < len(testValue); compressed != (c.magic == magic) {
			t.Errorf("%+v: the file has %d bytes", c, len(file))
		}
		if readable := bytes.Contains(file, []byte("confidential")); readable != (c.secret == "") {
			t.Errorf("%+v: the value is readable: %v", c, readable)
		}
	}
}

// Changes are detected even if the checksums were adjusted to them.
func TestEncryptedFilesAreAuthenticated(t *testing.T) {
	p, other := encode(t, testSecret), encode(t, testSecret)
	flipped := bytes.Clone(p[1])
	flipped[len(flipped)/2] ^= 1
	header := withChecksum(bytes.Replace(p[0][len(magic):], []byte(`"id":7`), []byte(`"id":8`), 1), 1)
	downgraded := slices.Concat([][]byte{[]byte(magicV1), withChecksum(p[0][len(magic):], 0)}, format1(t)[1:])
	for name, c := range map[string]struct {
		secret, want string
		parts        [][]byte
	}{
		"no key":         {"", "is encrypted", p},
		"wrong key":      {"another secret", "another key", p},
		"changed frame":  {testSecret, "modified", [][]byte{p[0], withChecksum(flipped, 2), p[2], p[3]}},
		"changed header": {testSecret, "modified", [][]byte{[]byte(magic), header, p[1], p[2], p[3]}},
		"swapped frames": {testSecret, "modified", [][]byte{p[0], withChecksum(p[2], 2), withChecksum(p[1], 3), p[3]}},
		"foreign frame":  {testSecret, "modified", [][]byte{p[0], other[1], p[2], p[3]}},
		"older format":   {testSecret, "modified", downgraded},
		"no trailer":     {testSecret, "truncated", p[:3]},
		"two files":      {testSecret, "more data follows", slices.Concat(p, other)},
	} {
		if _, err := read(c.secret, c.parts...); !errors.Is(err, ErrFile) || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: got %v, want an error with %q", name, err, c.want)
		}
	}
}

func TestCovering(t *testing.T) {
	chain := Chain{{ID: 10}, {ID: 20, Since: 10}, {ID: 30, Since: 20, Versions: true}}
	for at, want := range map[op.Timestamp]op.Timestamp{9: 0, 10: 10, 15: 0, 20: 20, 21: 30, 30: 30, 31: 0} {
		if f, err := chain.Covering(at); (err != nil) != (want == 0) || err == nil && f.ID != want {
			t.Errorf("Covering(%d) = %+v, %v; want backup %d", at, f, err, want)
		}
	}
}
