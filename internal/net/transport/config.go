package transport

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"time"

	"github.com/rs/zerolog"

	"kahuna/raftgroup"
)

// Config configures a Network. Listener and NodeID are required. TLS or Secret is required unless
// the listener is on loopback.
type Config struct {
	// Listener accepts connections from peers. New takes ownership of it, even if it fails.
	Listener net.Listener
	// Advertise is the address at which peers reach this node. The default is the listener's
	// address, unless that is a wildcard.
	Advertise string
	// Dial connects to a peer. The default uses TCP.
	Dial func(ctx context.Context, addr string) (net.Conn, error)
	// TLS returns the settings for a new connection in either direction. It is called for each
	// connection, so certificates can be reloaded. The settings need a certificate, RootCAs and
	// ClientCAs. The peer's certificate must match the dialed address, or ServerName if that is
	// set.
	TLS func() (*tls.Config, error)
	// Secret is shared by all nodes and has at least 16 bytes. It is ignored with TLS.
	Secret []byte
	// AlternateSecret, if not empty, is a second secret that peers may use during a rotation.
	AlternateSecret []byte
	// Keys is called for each connection if there is neither TLS nor a Secret. It returns the keys of which this node
	// can prove knowledge, and whether its peers must prove one of them. Nil means none.
	Keys func() (keys [][]byte, required bool)
	// IsMember reports whether this node's cluster has a member at an address. Nil means never.
	IsMember func(addr string) bool
	// OnClaim, if not nil, is called when a node of another cluster has dialed this one as one of its members. This
	// node need not have a cluster then. proven is false if Keys requires a proof and the dialer has given none. A dialer
	// without the secret or a certificate is never reported.
	OnClaim func(addr string, proven bool)
	// ClusterID is called for each connection. It returns the empty string until the node has
	// joined a cluster. Nil means always empty.
	ClusterID func() string
	// ClusterVersion returns the number of the cluster version that the members' builds must support.
	// It is called for each connection and request of an older build. Nil admits all builds.
	ClusterVersion func() int
	// IsControl reports whether requests of a kind use the control lane. They and their responses
	// must be small. The default is raftgroup.IsControl.
	IsControl func(kind byte) bool
	NodeID    string
	Logger    zerolog.Logger
	Limits    Limits
}

// Limits bounds the resources of a Network. Zero fields get the defaults in withDefaults. All nodes
// of a cluster should use the same limits.
type Limits struct {
	FrameBytesMax       int // one message, including its framing
	CallsInFlightMax    int // per connection, for Raft and other calls each
	WaitsInFlightMax    int // long polls per connection
	HandledBytesMax     int // requests being handled, per connection
	WriteBufferBytesMax int // queued bytes per connection
	StreamsMax          int // concurrent streams per direction
	ConnectionsMax      int // incoming connections
	UnauthenticatedMax  int // incoming handshakes; a quarter of this per host
	PeersMax            int // known peer addresses
	DialTimeout         time.Duration
	HandshakeTimeout    time.Duration
	WriteTimeout        time.Duration // without progress in writing calls or responses, or without a response that is due
	UnackedTimeout      time.Duration // for TCP to acknowledge data on a call connection
	StreamStallTimeout  time.Duration // without progress in a stream or on the bulk lane
}

// DefaultFrameBytesMax is the default of Limits.FrameBytesMax.
const DefaultFrameBytesMax = 16 << 20

const (
	frameBytesMin  = 1 << 10 // lower bound of FrameBytesMax
	frameBytesTop  = 1 << 30 // upper bound of FrameBytesMax
	secretBytesMin = 16
	nameBytesMax   = 255 // cluster id, node id and address
)

func (l Limits) withDefaults() Limits {
	l.FrameBytesMax = cmp.Or(l.FrameBytesMax, DefaultFrameBytesMax)
	l.CallsInFlightMax = cmp.Or(l.CallsInFlightMax, 4096)
	l.WaitsInFlightMax = cmp.Or(l.WaitsInFlightMax, 16384)
	l.HandledBytesMax = cmp.Or(l.HandledBytesMax, 256<<20)
	l.WriteBufferBytesMax = cmp.Or(l.WriteBufferBytesMax, 64<<20)
	l.StreamsMax = cmp.Or(l.StreamsMax, 64)
	l.ConnectionsMax = cmp.Or(l.ConnectionsMax, 1024)
	l.UnauthenticatedMax = cmp.Or(l.UnauthenticatedMax, 64)
	l.PeersMax = cmp.Or(l.PeersMax, 1024)
	l.DialTimeout = cmp.Or(l.DialTimeout, 2*time.Second)
	l.HandshakeTimeout = cmp.Or(l.HandshakeTimeout, 5*time.Second)
	l.WriteTimeout = cmp.Or(l.WriteTimeout, 5*time.Second)
	l.UnackedTimeout = cmp.Or(l.UnackedTimeout, 2*time.Second)
	l.StreamStallTimeout = cmp.Or(l.StreamStallTimeout, 30*time.Second)
	return l
}

// inFlight returns the limit on concurrent calls of a class.
func (l Limits) inFlight(class int) int {
	if class == classWait {
		return l.WaitsInFlightMax
	}
	return l.CallsInFlightMax
}

func (c Config) withDefaults() Config {
	c.Limits = c.Limits.withDefaults()
	if c.Advertise == "" && !isUnspecified(c.Listener.Addr()) {
		c.Advertise = c.Listener.Addr().String()
	}
	if c.ClusterID == nil {
		c.ClusterID = func() string { return "" }
	}
	if c.ClusterVersion == nil {
		c.ClusterVersion = func() int { return 0 }
	}
	if c.IsMember == nil {
		c.IsMember = func(string) bool { return false }
	}
	if c.OnClaim == nil {
		c.OnClaim = func(string, bool) {}
	}
	if c.IsControl == nil {
		c.IsControl = raftgroup.IsControl
	}
	if c.Dial == nil {
		c.Dial = newDialer().dial
	}
	return c
}

// check rejects settings that cannot work or that would admit unauthenticated remote peers.
func (c Config) check() error {
	switch {
	case c.NodeID == "" || len(c.NodeID) > nameBytesMax:
		return fmt.Errorf("the node id has %d bytes, expected 1 to %d", len(c.NodeID), nameBytesMax)
	case c.Advertise == "" || len(c.Advertise) > nameBytesMax:
		return fmt.Errorf("the advertised address has %d bytes, expected 1 to %d; set advertise-host if %s is a wildcard address",
			len(c.Advertise), nameBytesMax, c.Listener.Addr())
	case len(c.ClusterID()) > nameBytesMax:
		return fmt.Errorf("the cluster id has %d bytes, limit %d", len(c.ClusterID()), nameBytesMax)
	case c.Limits.FrameBytesMax < frameBytesMin || c.Limits.FrameBytesMax > frameBytesTop:
		return fmt.Errorf("the frame size limit is %d bytes, expected %d to %d", c.Limits.FrameBytesMax, frameBytesMin, frameBytesTop)
	}
	switch c.mode() {
	case modeTLS:
		_, err := c.tlsConfig()
		return err
	case modeSecret:
		if len(c.Secret) < secretBytesMin {
			return fmt.Errorf("the cluster secret has %d bytes, at least %d are needed", len(c.Secret), secretBytesMin)
		}
	default:
		if !isLoopback(c.Listener.Addr()) {
			return fmt.Errorf("peer address %s is not loopback; set cluster-secret-file or configure peer TLS", c.Listener.Addr())
		}
	}
	return nil
}

func (c Config) mode() mode {
	switch {
	case c.TLS != nil:
		return modeTLS
	case len(c.Secret) > 0:
		return modeSecret
	default:
		return modeOpen
	}
}

// tlsConfig returns the current TLS settings. It rejects settings without their own CAs, because
// the node would then accept any certificate that the system roots have signed.
func (c Config) tlsConfig() (*tls.Config, error) {
	given, err := c.TLS()
	switch {
	case err != nil:
		return nil, fmt.Errorf("loading peer TLS settings: %w", err)
	case given == nil:
		return nil, errors.New("peer TLS settings are missing")
	case given.RootCAs == nil || given.ClientCAs == nil:
		return nil, errors.New("peer TLS needs RootCAs and ClientCAs")
	case given.InsecureSkipVerify:
		return nil, errors.New("peer TLS must verify certificates")
	case len(given.Certificates) == 0 && (given.GetCertificate == nil || given.GetClientCertificate == nil):
		return nil, errors.New("peer TLS needs a certificate")
	}
	own := given.Clone()
	own.ClientAuth = tls.RequireAndVerifyClientCert
	own.MinVersion = tls.VersionTLS13
	own.SessionTicketsDisabled = true // Each connection authenticates against the current settings.
	own.ClientSessionCache = nil
	return own, nil
}

// isUnspecified reports whether a is a wildcard address.
func isUnspecified(a net.Addr) bool {
	tcp, ok := a.(*net.TCPAddr)
	return ok && tcp.IP.IsUnspecified()
}

// isLoopback reports whether a is reachable only from this machine.
func isLoopback(a net.Addr) bool {
	switch a := a.(type) {
	case *net.TCPAddr:
		return a.IP.IsLoopback()
	case *net.UnixAddr:
		return true
	default:
		return a.Network() == "pipe" // within this process
	}
}
