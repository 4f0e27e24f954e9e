package server

import (
	"context"
	"crypto/tls"
	"sync/atomic"
	"time"

	"kahuna/internal/base/memory"
	"kahuna/internal/redis/resp"
)

// PortKind identifies the port on which a client connected.
type PortKind uint8

const (
	PortMain     PortKind = iota // serves every command and never replies MOVED
	PortCluster                  // serves only the partitions that this node leads
	PortSentinel                 // only names the node to connect to
)

// Handler opens sessions. The command layer implements it.
type Handler interface {
	// Open is called on the connection's goroutine before anything is read. It must not return nil.
	Open(info ConnInfo) Session
}

// Session serves one connection. The server calls it from one goroutine at a time.
type Session interface {
	// Serve runs a batch of commands in order and appends one reply for each to w, unless replies
	// are suppressed. It returns false to close the connection after the replies are sent.
	//
	// ctx is cancelled when the client is known to have disconnected, the connection is killed, or
	// Shutdown times out. A blocking command uses ConnInfo.Suspend. A panic ends only this
	// connection. The slice cmds is valid until Serve returns, and the arguments in it stay valid.
	Serve(ctx context.Context, cmds []Command, w *resp.Writer) (keep bool)
	// Resume continues after ConnInfo.Suspend. It appends the reply of the blocked command and
	// serves the rest of its batch as Serve does.
	Resume(ctx context.Context, w *resp.Writer) (keep bool)
	// Limits is called before each batch.
	Limits() Limits
	// Close is called once, after all other methods.
	Close()
}

// ConnInfo describes a connection to its session.
type ConnInfo struct {
	ID     int64 // starts at 1; a Server never reuses an ID
	Remote string
	Local  string
	Port   PortKind
	TLS    *tls.ConnectionState // the state after the handshake; nil without TLS

	// Reserved is nil unless the connection exceeds Config.MaxClients.
	Reserved *Reserved
	// CountBytes makes the server add the bytes that it receives and sends from now on to two counters,
	// which may be nil.
	CountBytes func(in, out *atomic.Int64)
	// Bytes returns how much the connection has received and sent. Any goroutine may call it.
	Bytes func() (in, out int64)

	// Memory is the connection's account. The server charges commands to it, and releases their
	// memory and that of their replies after each batch.
	Memory *memory.Account

	// Kill closes the connection immediately and discards unsent replies. Any goroutine may call
	// it.
	Kill func()
	// Wake makes an idle connection call Session.Limits again. Any goroutine may call it.
	Wake func()
	// Push queues out-of-band data. Any goroutine may call it, and it does not block. It calls fn
	// immediately with a Writer for the client's protocol version; fn must not block or call into
	// the connection.
	//
	// The data is sent between replies, and after the replies of a running batch unless that batch
	// is suspended. A client with more than Config.PushBufferBytes unsent is disconnected. Push
	// does nothing after the connection has ended.
	Push func(fn func(w *resp.Writer))
	// Collect moves the pushed data that has not been sent into w. A reply that announces the end
	// of pushes uses it, because that reply must follow all earlier pushes. Only Serve may call it,
	// and only between replies.
	Collect func()
	// Flush sends the replies written so far. Only Serve may call it, and only between replies. The
	// caller may ignore the error, because ctx is cancelled in that case.
	Flush func() error
	// Suspend blocks the current command. Only Serve and Resume may call it, and only between
	// replies. They must then return true immediately, without serving the rest of the batch.
	//
	// The server sends the replies so far and keeps sending pushed data. It calls interrupt if the
	// client disconnects or is killed, or if Shutdown begins. interrupt must not block; it may run
	// on any goroutine, more than once, and after resume. When any goroutine calls resume, which is
	// idempotent, the server calls Session.Resume.
	//
	// A suspended client that sends nothing on a socket holds no goroutine and no buffer. Input
	// that arrives meanwhile is buffered, up to Config.MaxRequestBytes and while half of
	// Config.InputBytesMax is free. Beyond that, the server may not notice a disconnect.
	Suspend func(interrupt func(cause error)) (resume func())
	// OnInput may directly follow Suspend. The server then calls f once the client has sent anything after the
	// current batch. f must not block. Such a connection keeps its goroutine.
	OnInput func(f func())
	// OutputLimit is Server.OutputBufferBytes.
	OutputLimit func() int64
	// Gone reports whether the connection has ended or the client has closed its sending half. On
	// Linux it asks the socket, so it also works while nothing reads from the connection. Any
	// goroutine may call it.
	Gone func() bool
	// Reset reports whether the client has reset the connection. A client that has closed its connection does that when
	// it receives data. Reset always returns false except on Linux.
	Reset func() bool
	// Inline reports whether the client has sent an inline command. Only Serve and Resume may call it.
	Inline func() bool
	// Truncated reports whether the server has ended the current batch in the middle of what the client sent at once. It
	// does not block. Only Serve and Resume may call it.
	Truncated func() bool
	// MoreInput reports whether the client has sent anything after the current batch. It returns false only after
	// the given time. Only Serve and Resume may call it.
	MoreInput func(wait time.Duration) bool
	// DetectLoss makes the connection survive a network outage of the given length, and end if the client's machine
	// stays silent. It never extends an earlier length. Only Serve and Resume may call it.
	DetectLoss func(outage time.Duration)
}
