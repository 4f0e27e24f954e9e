package client

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"kahuna/internal/redis/resp"
)

// Options configures a Pool or a Client.
type Options struct {
	Addrs       []string // at least one HOST:PORT; the first that responds is used
	User        string   // empty means the default user
	Password    string   // if empty, no AUTH is sent
	DB          int      // the database, selected on every new connection
	TLS         *tls.Config
	DialTimeout time.Duration // per address, including TLS and AUTH; 0 means 2 s
	// TLSFiles, if it is set, turns TLS on. Its CAs and its certificate replace those of TLS.
	TLSFiles *TLSFiles
	// GetPassword, if it is set, replaces Password, so that a running client can get a changed one. Each new
	// connection calls it, possibly concurrently. Its error makes the server count as unreachable.
	GetPassword func(ctx context.Context) (string, error)
	// Dial opens connections. The default uses TCP keep-alives that detect a dead host within about
	// 20 s, even while a command blocks. With the default, the client fails over between the IP addresses
	// of a host name. Any other Dial gets the elements of Addrs, and resolves names itself.
	Dial func(ctx context.Context, network, addr string) (net.Conn, error)
	// Label is the default of LockRequest.Label for all locks and elections of a Pool. It also names the pool's connections.
	Label string
	// Program names the connections, as PROGRAM@HOST, if Label is empty. The default is the name of the executable.
	Program string
	// NoRouting makes a Pool send all requests to its current address instead of their leaders. A request
	// then takes a round trip more, but the failure of another node does not leave its outcome unknown.
	NoRouting bool
	// Spread puts the addresses, and the IP addresses of each host name, into a random order. The processes of a
	// fleet then use all nodes evenly. It implies NoRouting, because routes would bring them back to the leaders.
	Spread bool
	// LibraryName is the name that a Pool gives its connections with CLIENT SETINFO. The default is "kahuna-go", whose
	// writes wait longer for the pessimistic transactions of a slow cluster. A Client sends no name.
	LibraryName string

	cluster *cluster // nil for a Client that belongs to no Pool
}

// ConnectionName returns the name under which CLIENT LIST shows a Pool's connections. It may have only printable ASCII without spaces.
func (o Options) ConnectionName() string {
	name := cmp.Or(o.Label, cmp.Or(o.Program, filepath.Base(os.Args[0]))+"@"+hostName())
	return strings.Map(func(r rune) rune {
		if r <= ' ' || r > '~' {
			return '_'
		}
		return r
	}, name)
}

// orderedAddrs returns a copy of the addresses, in the order in which a client tries them.
func (o Options) orderedAddrs() []string {
	if o.Spread {
		return shuffled(o.Addrs)
	}
	return slices.Clone(o.Addrs)
}

func shuffled(s []string) []string {
	s = slices.Clone(s)
	rand.Shuffle(len(s), func(i, j int) { s[i], s[j] = s[j], s[i] })
	return s
}

const (
	dialTimeoutDefault = 2 * time.Second
	libraryNameDefault = "kahuna-go"
)

// Client talks to one of several servers. It connects on first use and reconnects as needed. It is
// not safe for concurrent use.
type Client struct {
	o         Options
	resolvers []*resolver // one for each address
	next      int         // the address to try first
	conn      *conn
	// untried is the number of addresses for which the last connect had no time.
	untried int
	// keepOverdue, if it is not nil, takes over a connection whose replies are late. Otherwise the Client closes it.
	keepOverdue func(addr int, c *conn)
}

// New returns a Client that is not connected yet.
func New(o Options) *Client {
	o.Addrs = o.orderedAddrs()
	o.cluster = nil // The caller owns the state of the connection, and decides when to repeat a request.
	return newClient(o, newResolvers(o))
}

func newClient(o Options, resolvers []*resolver) *Client {
	if o.DialTimeout <= 0 {
		o.DialTimeout = dialTimeoutDefault
	}
	if o.Dial == nil {
		d := &net.Dialer{KeepAliveConfig: net.KeepAliveConfig{Enable: true, Idle: 5 * time.Second, Interval: 5 * time.Second, Count: 3}}
		o.Dial = d.DialContext
	}
	return &Client{o: o, resolvers: resolvers}
}

// Close closes the connection.
func (c *Client) Close() {
	if c.conn != nil {
		c.conn.net.Close()
		c.conn = nil
	}
}

// Addr returns the address in use, or the one that is tried next.
func (c *Client) Addr() string { return c.o.Addrs[c.next] }

// Do sends one command and returns its reply. An error reply is returned as a *ServerError.
func (c *Client) Do(ctx context.Context, args ...string) (Reply, error) {
	replies, err := c.Pipeline(ctx, args)
	if err != nil {
		return Reply{}, err
	}
	return replies[0], replies[0].Err()
}

// Pipeline sends commands in one write and returns their replies, which may be error replies. Its
// own error is an *UnreachableError, a *BrokenError or a *ServerError from AUTH or SELECT.
func (c *Client) Pipeline(ctx context.Context, commands ...[]string) ([]Reply, error) {
	if err := c.connect(ctx); err != nil {
		return nil, err
	}
	replies, err := c.conn.exchange(ctx, commands)
	if err != nil {
		return nil, c.abandon(err)
	}
	return replies, nil
}

// stream is Pipeline for many commands. With an error, it returns the replies that have arrived.
func (c *Client) stream(ctx context.Context, commands [][]string) ([]Reply, error) {
	if err := c.connect(ctx); err != nil {
		return nil, err
	}
	replies, err := c.conn.stream(ctx, commands)
	if err != nil {
		return replies, c.abandon(err)
	}
	return replies, nil
}

// abandon leaves a connection that has failed with err, and returns the error of its request.
func (c *Client) abandon(err error) error {
	addr := c.Addr()
	if !errors.Is(err, context.Canceled) { // After a cancellation, the target is not at fault.
		c.demote()
	}
	if c.keepOverdue != nil && !c.conn.unusable {
		c.conn.received = nil
		c.keepOverdue(c.next, c.conn)
		c.conn = nil
	}
	c.Close()
	c.leave()
	return &BrokenError{addr, err}
}

// leave closes the connection, demotes its target and advances to the next address.
func (c *Client) leave() {
	c.demote()
	c.Close()
	c.next = (c.next + 1) % len(c.o.Addrs)
}

// demote makes new connections try the target of the connection last.
func (c *Client) demote() {
	if c.conn != nil {
		c.resolvers[c.next].demote(c.conn.target)
	}
}

// targets returns the number of known targets of all addresses.
func (c *Client) targets() (n int) {
	for _, r := range c.resolvers {
		n += r.count()
	}
	return n
}

// connect tries each address once, with an equal share of the time of ctx.
func (c *Client) connect(ctx context.Context) error { return c.connectWith(ctx, equalShare) }

func equalShare(rest time.Duration, addrs int) time.Duration { return rest / time.Duration(addrs) }

// connectWith tries each address once, until ctx ends. shareOf divides the rest of that time among the untried addresses.
func (c *Client) connectWith(ctx context.Context, shareOf func(rest time.Duration, addrs int) time.Duration) error {
	if c.conn != nil {
		return nil
	}
	c.untried = 0
	for _, r := range c.resolvers {
		r.prefetch()
	}
	var failed []error
	for left := len(c.o.Addrs); left > 0; left-- {
		var share time.Duration
		if deadline, ok := ctx.Deadline(); ok {
			share = shareOf(time.Until(deadline), left)
		}
		err := once(ctx, share, c.dial)
		if err == nil || refused(err) {
			return err
		}
		failed = append(failed, err)
		c.leave()
		if endOf(ctx) != nil {
			c.untried = left - 1
			break
		}
	}
	return &UnreachableError{errors.Join(failed...)}
}

// refused reports whether a server has rejected the settings of a connection, as any other server would.
func refused(err error) bool {
	_, replied := errors.AsType[*ServerError](err)
	return replied && !Unchanged(err)
}

// dial connects to the current address. It tries each of its targets once, until ctx ends.
func (c *Client) dial(ctx context.Context) error {
	r := c.resolvers[c.next]
	targets, err := r.resolve(ctx, c.o.DialTimeout)
	if err != nil {
		return err
	}
	var failed []error
	for i, target := range targets {
		err := c.dialTarget(ctx, target)
		if err == nil || refused(err) {
			return err
		}
		failed = append(failed, err)
		// A later target that has had only the rest of the time stays first for the next attempt.
		ended := endOf(ctx) != nil
		if !ended || i == 0 && !errors.Is(ctx.Err(), context.Canceled) {
			r.demote(target)
		}
		if ended {
			break
		}
	}
	return errors.Join(failed...)
}

func (c *Client) dialTarget(ctx context.Context, target string) error {
	ctx, cancel := context.WithTimeout(ctx, c.o.DialTimeout)
	defer cancel()
	password, err := c.password(ctx)
	if err != nil {
		return err
	}
	nc, err := c.o.Dial(ctx, "tcp", target)
	if err != nil {
		return err
	}
	if nc, err = c.secure(ctx, nc); err == nil {
		c.conn = newConn(nc, target)
		if c.o.cluster != nil {
			c.conn.cluster = c.o.cluster
			c.conn.greeting = [][]string{{"CLIENT", "SETINFO", "LIB-NAME", c.o.LibraryName}, {"HELLO", "2", "SETNAME", c.o.ConnectionName(), "REPLYTIME"}}
		}
		err = c.authenticate(ctx, password)
	}
	if err != nil {
		nc.Close()
		c.conn = nil
		return fmt.Errorf("%s: %w", c.Addr(), err)
	}
	return nil
}

var errNoPassword = errors.New("cannot get the password")

func (c *Client) password(ctx context.Context) (string, error) {
	if c.o.GetPassword == nil {
		return c.o.Password, nil
	}
	password, err := c.o.GetPassword(ctx)
	if err != nil {
		return "", fmt.Errorf("%w: %v", errNoPassword, err) // Its kind is not the outcome of this request.
	}
	return password, nil
}

func (c *Client) authenticate(ctx context.Context, password string) error {
	var setup [][]string
	switch {
	case password != "" && c.o.User != "":
		setup = append(setup, []string{"AUTH", c.o.User, password})
	case password != "":
		setup = append(setup, []string{"AUTH", password})
	}
	if c.o.DB != 0 {
		setup = append(setup, []string{"SELECT", strconv.Itoa(c.o.DB)})
	}
	if len(setup) == 0 {
		return nil
	}
	replies, err := c.conn.handshake(ctx, setup)
	return cmp.Or(err, firstError(replies))
}

// encode returns the wire form of commands.
func encode(commands [][]string) []byte {
	var w resp.Writer
	for _, args := range commands {
		w.Array(len(args))
		for _, a := range args {
			w.BulkString(a)
		}
	}
	return w.Bytes()
}
