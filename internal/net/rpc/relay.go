package rpc

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"time"

	"kahuna/raftgroup"
)

// A relay passes a request on to a node that the caller cannot reach. The relayed request is a relay
// kind, followed by the original request with its recipient. The recipient receives the same bytes as
// over a direct link.
//
// A relay keeps the contract of raftgroup.Network, so the callers need not know of it:
//
//   - The caller chooses the path before it sends a request, and sends the request once.
//   - The relay sends the request once, over its direct link. It never answers for the recipient.
//   - The relay refuses a request only if it has sent nothing. Any other failure leaves the outcome
//     unknown.
//
// Late copy: a relay changes nothing itself, so the recipient gets a late copy of the original request.

// errPathChanged ends the calls in flight on a path that has failed. They may have been handled.
var errPathChanged = errors.New("the path to the node failed during the call")

// exchange sends a request that ends with its recipient over the current path, and returns the whole
// response. A request without a node ID is never relayed.
func (e *Endpoint) exchange(ctx context.Context, addr, node string, request []byte) ([]byte, error) {
	if node == "" || node == e.self {
		return e.net.Call(ctx, addr, request)
	}
	e.calls.Add(1)
	l := e.link(node)
	p := l.path.Load()
	callCtx, end := p.bind(ctx)
	defer end()
	began := time.Now()
	response, err := e.callVia(callCtx, p.relay, addr, request)
	if err == nil {
		l.roundTrip.Observe(began, time.Since(began))
		return response, nil
	}
	if !errors.Is(ctx.Err(), context.Canceled) {
		e.suspect(l)
	}
	return nil, explain(ctx, err)
}

// stream is like exchange for a request with a body. A stream needs a new connection, which a link may refuse while
// the open ones work and the probes succeed. A stream that could not be sent therefore tries a relay too.
func (e *Endpoint) stream(ctx context.Context, addr, node string, request []byte, body io.Reader) ([]byte, error) {
	request = appendRecipient(request, node)
	l := e.link(node)
	p := l.path.Load()
	callCtx, end := p.bind(ctx)
	defer end()
	watched := &watchedReader{Reader: body}
	send := func(addr string, request []byte) ([]byte, error) {
		return e.net.Stream(callCtx, addr, slices.Clone(request), watched)
	}
	response, err := e.sendVia(p.relay, addr, request, send)
	if p.relay == "" && node != "" && errors.Is(err, raftgroup.ErrUnreachable) && !watched.used {
		if relays := e.possibleRelays(l); len(relays) > 0 {
			response, err = e.sendVia(relays[rand.N(len(relays))], addr, request, send)
		}
	}
	return response, explain(ctx, err)
}

// watchedReader records whether it was read.
type watchedReader struct {
	io.Reader
	used bool
}

func (r *watchedReader) Read(p []byte) (int, error) {
	r.used = true
	return r.Reader.Read(p)
}

// callVia sends a request that ends with its recipient through a relay, or to addr if relay is "".
func (e *Endpoint) callVia(ctx context.Context, relay, addr string, request []byte) ([]byte, error) {
	return e.sendVia(relay, addr, request, func(addr string, request []byte) ([]byte, error) {
		return e.net.Call(ctx, addr, request)
	})
}

// sendVia is callVia for any way to send a request to an address.
func (e *Endpoint) sendVia(relay, addr string, request []byte, send func(addr string, request []byte) ([]byte, error)) ([]byte, error) {
	if relay == "" {
		return send(addr, request)
	}
	relayAddr, err := e.address(relay)
	if err != nil {
		return nil, err
	}
	relayed := make([]byte, 0, len(request)+len(relay)+2)
	relayed = append(relayed, byte(relayKind(request[0])))
	relayed = append(relayed, request...)
	var response []byte
	if isStamped(request) { // The relay must not pass on a copy of a request that it has refused.
		response, err = e.sendStamped(relay, relayed, func(stamped []byte) ([]byte, error) { return send(relayAddr, stamped) })
	} else {
		response, err = send(relayAddr, appendRecipient(relayed, relay))
	}
	if err != nil {
		return nil, err
	}
	response, err = responseBody(relayAddr, response)
	if failed, ok := errors.AsType[*RemoteError](err); ok {
		// A RemoteError would tell the caller that the recipient's handler has run and failed.
		return nil, fmt.Errorf("relay %s: %s", relayAddr, failed.Text)
	}
	return response, err
}

// relayKind returns the relay kind that has the same lane and the same limits as a kind.
func relayKind(kind byte) Kind {
	switch {
	case IsControl(kind):
		return RelayControl
	case kind >= raftgroup.KindWait:
		return RelayWait
	}
	return Relay
}

// handleRelay passes a call on to its recipient. For a ping, it first checks its own link.
func (e *Endpoint) handleRelay(ctx context.Context, request []byte) ([]byte, error) {
	if rest, node, _ := splitRecipient(request); len(rest) > 0 && Kind(rest[0]) == Ping {
		if err := e.checkHop(ctx, string(node)); err != nil {
			return nil, err
		}
	}
	return e.passOn(request, func(addr string) ([]byte, error) { return e.net.Call(ctx, addr, request) })
}

// handleRelayStream passes a stream on to its recipient.
func (e *Endpoint) handleRelayStream(ctx context.Context, request []byte, body io.Reader) ([]byte, error) {
	return e.passOn(request, func(addr string) ([]byte, error) { return e.net.Stream(ctx, addr, request, body) })
}

// passOn calls send with the address of a request's recipient, and returns a handler's response.
func (e *Endpoint) passOn(request []byte, send func(addr string) ([]byte, error)) ([]byte, error) {
	_, node, ok := splitRecipient(request)
	if !ok {
		return nil, Refuse(ErrBadRequest)
	}
	addr, err := e.address(string(node))
	if err != nil {
		return nil, err
	}
	response, err := send(addr)
	if err != nil {
		return nil, err
	}
	return append([]byte{statusOK}, response...), nil
}
