package transport

import (
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"kahuna/internal/base/codec"
)

// handshaker holds the local node's side of a handshake.
type handshaker struct {
	identity
	mode      mode
	secret    []byte
	alternate []byte    // a listener also accepts it, unless it is empty
	random    io.Reader // for nonces

	clusterVersion func() int // see Config.ClusterVersion
}

func (n *Network) handshaker() handshaker {
	current := n.secrets.Load()
	return handshaker{
		identity: identity{cluster: n.cfg.ClusterID(), node: n.cfg.NodeID, addr: n.cfg.Advertise},
		mode:     n.mode, secret: current.own, alternate: current.alternate, random: rand.Reader, clusterVersion: n.cfg.ClusterVersion,
	}
}

// prove returns the proof for a role, which covers everything exchanged so far.
func (s handshaker) prove(role string, transcript []byte) []byte {
	if s.mode != modeSecret {
		return nil
	}
	mac := hmac.New(sha256.New, s.secret)
	mac.Write(putString(nil, role))
	mac.Write(transcript)
	return mac.Sum(nil)
}

func (s handshaker) verifyProof(role string, transcript, proof []byte) bool {
	return hmac.Equal(proof, s.prove(role, transcript))
}

const (
	roleDialer   = "dialer"
	roleListener = "listener"
)

// Reasons for a refusal that the dialer recognizes. Earlier releases send them too.
const (
	wrongSecret       = "wrong cluster secret"
	differentClusters = "the nodes belong to different clusters"
)

// IsForeign reports whether a call failed because its address leads to a node of another cluster.
func IsForeign(err error) bool {
	refusal, refused := errors.AsType[ErrRefused](err)
	return refused && strings.HasPrefix(refusal.Reason, differentClusters)
}

// IsWrongSecret reports whether a call failed because the peer shares no cluster secret with this node.
func IsWrongSecret(err error) bool { return errors.Is(err, ErrRefused{Reason: wrongSecret}) }

// dialHandshake performs the dialer's side of the handshake and returns the listener's identity.
func (s handshaker) dialHandshake(c io.ReadWriter, purpose byte) (identity, error) {
	h := hello{version: version{versionMajor, versionMinor}, mode: s.mode, purpose: purpose, ident: s.identity}
	if _, err := io.ReadFull(s.random, h.nonce[:]); err != nil {
		return identity{}, err
	}
	transcript := h.encode()
	if err := writeMessage(c, magic[:], transcript); err != nil {
		return identity{}, err
	}
	challenge, err := readAnswer(c, answerChallenge)
	if errors.Is(err, errHandshake) {
		return identity{}, errNotPeerPort
	}
	if err != nil {
		return identity{}, err
	}
	transcript = append(transcript, challenge...)
	if err := writeMessage(c, nil, s.proofMessage(roleDialer, transcript)); err != nil {
		return identity{}, err
	}
	welcome, err := readAnswer(c, answerWelcome)
	if err != nil {
		return identity{}, err
	}
	listener, err := s.verifyWelcome(transcript, welcome)
	if err != nil {
		return listener, err
	}
	d := codec.NewDecoder(challenge[1:])
	return listener, checkListener(version{d.Fixed16(), d.Fixed16()})
}

// verifyWelcome verifies the listener's last message.
func (s handshaker) verifyWelcome(transcript, welcome []byte) (identity, error) {
	d := codec.NewDecoder(welcome[1:])
	ident := identity{cluster: readString(d), node: readString(d)}
	if d.Bad() {
		return ident, errHandshake
	}
	said := welcome[:len(welcome)-len(d.Rest())]
	if !s.verifyProof(roleListener, slices.Concat(transcript, said), proofIn(d.Rest())) {
		return ident, fmt.Errorf("%w: the peer did not prove that it has the cluster secret", errHandshake)
	}
	if reason := s.mismatch(ident); reason != "" {
		return ident, fmt.Errorf("%w: %s", errHandshake, reason)
	}
	return ident, nil
}

// proofMessage prefixes a proof with one byte, because a message must not be empty.
func (s handshaker) proofMessage(role string, transcript []byte) []byte {
	return append([]byte{proofBytes}, s.prove(role, transcript)...)
}

// proofIn returns the proof at the start of b. It is empty without a secret.
func proofIn(b []byte) []byte { return b[:min(len(b), proofBytes)] }

// acceptHandshake performs the listener's side of the handshake. It sends the reason for a
// rejection, unless the input is malformed.
func (s handshaker) acceptHandshake(c io.ReadWriter) (hello, error) {
	h, transcript, err := readHello(c)
	if err != nil {
		return h, err
	}
	if reason := s.incompatibility(h); reason != "" {
		return h, refuse(c, reason)
	}
	challenge := binary.LittleEndian.AppendUint16([]byte{answerChallenge}, versionMajor)
	challenge = binary.LittleEndian.AppendUint16(challenge, versionMinor)
	nonce := make([]byte, nonceBytes)
	if _, err := io.ReadFull(s.random, nonce); err != nil {
		return h, err
	}
	challenge = append(challenge, nonce...)
	if err := writeMessage(c, nil, challenge); err != nil {
		return h, err
	}
	proof, err := readMessage(c)
	if err != nil {
		return h, err
	}
	transcript = append(transcript, challenge...)
	if len(s.alternate) > 0 && !s.verifyProof(roleDialer, transcript, proofIn(proof[1:])) {
		s.secret = s.alternate // The welcome must prove the secret that the dialer used.
	}
	if !s.verifyProof(roleDialer, transcript, proofIn(proof[1:])) {
		return h, refuse(c, wrongSecret)
	}
	if h.ident.node == s.node && h.ident.addr == s.addr {
		return h, errors.Join(errOwnConnection, refuse(c, errOwnConnection.Error()))
	}
	if reason := s.mismatch(h.ident); reason != "" {
		return h, refuse(c, reason)
	}
	if err := checkDialer(h.version, h.ident, s.clusterVersion); err != nil {
		return h, refuse(c, err.Error())
	}
	return h, s.welcome(c, transcript)
}

func (s handshaker) welcome(c io.Writer, transcript []byte) error {
	said := putString(putString([]byte{answerWelcome}, s.cluster), s.node)
	return writeMessage(c, nil, append(said, s.prove(roleListener, slices.Concat(transcript, said))...))
}

// incompatibility returns why a dialer is rejected before authentication, or the empty string.
func (s handshaker) incompatibility(h hello) string {
	switch {
	case h.version.major > versionMajor:
		return fmt.Sprintf("protocol version %d is newer than this node's %d", h.version.major, versionMajor)
	case h.version.major < versionMajor:
		return fmt.Sprintf("protocol version %d is too old, this node supports %d", h.version.major, versionMajor)
	case h.mode != s.mode:
		return fmt.Sprintf("the listening node uses %s, but the dialing node uses %s; configure both alike", s.mode, h.mode)
	case h.purpose != purposeCalls && h.purpose != purposeStream:
		return "unknown connection purpose"
	}
	return ""
}

// mismatch returns why an authenticated peer is rejected, or the empty string. A node that is about
// to join has an empty cluster id.
func (s handshaker) mismatch(ident identity) string {
	switch {
	case s.cluster != "" && ident.cluster != "" && s.cluster != ident.cluster:
		return fmt.Sprintf("%s (%.40s and %.40s); a node that starts with an empty data directory and no --join creates its own",
			differentClusters, s.cluster, ident.cluster)
	case ident.node == "":
		return "no node id"
	case ident.node == s.node:
		return "both nodes have the same id"
	}
	return ""
}

func readHello(r io.Reader) (h hello, message []byte, err error) {
	var begin [len(magic)]byte
	if _, err := io.ReadFull(r, begin[:]); err != nil {
		return h, nil, err
	}
	switch {
	case begin[0] == 0x16 && begin[1] == 0x03:
		return h, nil, fmt.Errorf("%w: the peer uses TLS, but this node does not", errHandshake)
	case begin != magic:
		return h, nil, fmt.Errorf("%w: the remote end is not a Kahuna node", errHandshake)
	}
	if message, err = readMessage(r); err != nil {
		return h, nil, err
	}
	h, err = decodeHello(message)
	return h, message, err
}

// readAnswer reads the listener's next message. It returns ErrRefused for a refusal.
func readAnswer(r io.Reader, want byte) ([]byte, error) {
	b, err := readMessage(r)
	switch {
	case err != nil:
		return nil, err
	case b[0] == answerRefusal:
		return nil, ErrRefused{Reason: strings.ToValidUTF8(string(b[1:min(len(b), 1+reasonMax)]), "?")}
	case b[0] != want:
		return nil, errHandshake
	}
	return b, nil
}

// refuse sends a reason to the dialer and returns it as an error.
func refuse(w io.Writer, reason string) error {
	if err := writeMessage(w, nil, append([]byte{answerRefusal}, reason...)); err != nil {
		return fmt.Errorf("refused: %s (sending the reason failed: %w)", reason, err)
	}
	return fmt.Errorf("refused: %s", reason)
}
