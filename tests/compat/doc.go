// Package compat tests unmodified client libraries against the real server.
//
// The recorded handshakes in testdata/handshakes need only Go. The libraries of other languages and the
// comparisons with Redis run with TEST_FULL=1, and docs/internals/testing.md lists what they need.
// The Go clients are a separate module, in clients.
package compat
