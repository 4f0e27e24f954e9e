// Package bundle sends the requests of several partitions to one node in one message, a bundle. Each request is a part.
// The receiver handles a part as it would handle a message of its own: concurrently, and until its own deadline.
//
// The response is partial. Once a part has finished, the receiver waits at most round.Lag for the others. It keeps
// those that still run, or whose responses do not fit, and returns a token for each. The caller of such a part collects
// its response with a second message. No part is sent twice, so a slow part keeps its place at the receiver.
//
//	message   first byte  rest                                            response
//	bundle    0           for each part: timeout in µs, request           for each part: 0 and its response, or 1 and a token (8)
//	collect   1           token (8)                                       the part's response
//
// Timeouts are uvarints, and requests and responses in a bundle have a length prefix.
//
// Invariants:
//
//  1. ErrAlone means that the part was not sent. After any other error it may have been handled.
//  2. A part's caller gets only the response to that part. Tokens are random, so a late collect message matches no other
//     part, also after a restart.
//
// Late copy: a bundle is as harmless as its parts. A collect message starts nothing, and at most fails the real one.
package bundle

import "errors"

// BytesMax limits the requests of a bundle, and likewise its responses. Larger messages take long enough to delay the
// small parts in them, and gain nothing from sharing.
const BytesMax = 60 << 10

const (
	messageBundle  byte = 0
	messageCollect byte = 1

	partFinished byte = 0
	partKept     byte = 1

	// partOverheadBytes covers the timeout and the length of a part.
	partOverheadBytes = 16
)

// ErrAlone means that a request was not sent, and that its caller must send it as a message of its own.
var ErrAlone = errors.New("the request was not sent in a bundle")
