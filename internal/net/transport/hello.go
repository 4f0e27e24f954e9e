package transport

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"

	"kahuna/internal/base/codec"
)

// mode is how the nodes of a cluster authenticate each other.
type mode byte

const (
	modeOpen   mode = iota // no authentication; loopback only
	modeSecret             // shared secret
	modeTLS                // certificates
)

func (m mode) String() string {
	switch m {
	case modeOpen:
		return "neither TLS nor a cluster secret"
	case modeSecret:
		return "a cluster secret"
	case modeTLS:
		return "TLS"
	default:
		return "an unknown authentication mode"
	}
}

// The purposes of a connection.
const (
	purposeCalls byte = iota + 1
	purposeStream
)

// The protocol version. A higher minor version adds only what a peer may ignore. It rises with each
// cluster version (see version.go).
const (
	versionMajor = 1
	versionMinor = 10
)

// The flags of a hello and of a challenge.
const (
	flagPassword byte = 1 << iota // the sender has a password and neither a secret nor TLS, so it asks for proofs
	flagNoClaim                   // the dialer's cluster has no member at the dialed address
)

const (
	nonceBytes   = 32
	proofBytes   = 32
	messageMax   = 1024 // size limit of a handshake message
	messageBytes = 2    // size of its length prefix
	reasonMax    = 512  // size limit of a refusal's reason
)

// magic starts every connection. Its first byte cannot start a TLS, Redis or HTTP request.
var magic = [8]byte{0xf5, 'P', 'E', 'E', 'R', 0x0d, 0x0a, 0x00}

// The types of the listener's messages.
const (
	answerRefusal byte = iota
	answerChallenge
	answerWelcome
)

var errHandshake = errors.New("malformed handshake")

type version struct{ major, minor uint16 }

// hello is the dialer's first message.
type hello struct {
	version version
	mode    mode
	purpose byte
	nonce   [nonceBytes]byte
	ident   identity
	flags   byte
}

// identity identifies the node at one end of a connection.
type identity struct{ cluster, node, addr string }

func (h hello) encode() []byte {
	b := binary.LittleEndian.AppendUint16(nil, h.version.major)
	b = binary.LittleEndian.AppendUint16(b, h.version.minor)
	b = append(b, byte(h.mode), h.purpose)
	b = append(b, h.nonce[:]...)
	b = putString(putString(putString(b, h.ident.cluster), h.ident.node), h.ident.addr)
	return append(b, h.flags)
}

// decodeHello ignores trailing bytes, which a newer minor version may add. For another major
// version it reads only the version.
func decodeHello(b []byte) (hello, error) {
	d := codec.NewDecoder(b)
	h := hello{version: version{d.Fixed16(), d.Fixed16()}}
	if h.version.major == versionMajor {
		h.mode, h.purpose = mode(d.Byte()), d.Byte()
		copy(h.nonce[:], d.Take(nonceBytes))
		h.ident = identity{cluster: readString(d), node: readString(d), addr: readString(d)}
		h.flags = readFlags(d)
	}
	if d.Bad() {
		return h, errHandshake
	}
	return h, nil
}

// readFlags reads the flags of a message, which older builds omit.
func readFlags(d *codec.Decoder) byte {
	if !d.More() {
		return 0
	}
	return d.Byte()
}

// readString reads a string that is prefixed with a one-byte length.
func readString(d *codec.Decoder) string { return string(d.Take(int(d.Byte()))) }

func putString(b []byte, s string) []byte { return append(append(b, byte(len(s))), s...) }

// writeMessage writes lead followed by one handshake message.
func writeMessage(w io.Writer, lead, message []byte) error {
	b := binary.LittleEndian.AppendUint16(append([]byte(nil), lead...), uint16(len(message)))
	_, err := w.Write(append(b, message...))
	return err
}

func readMessage(r io.Reader) ([]byte, error) {
	var length [messageBytes]byte
	if _, err := io.ReadFull(r, length[:]); err != nil {
		return nil, err
	}
	n := binary.LittleEndian.Uint16(length[:])
	if n == 0 || n > messageMax {
		return nil, fmt.Errorf("%w: a message of %d bytes, expected 1 to %d", errHandshake, n, messageMax)
	}
	b := make([]byte, n)
	return b, readWhole(r, b)
}
