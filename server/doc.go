// Package server accepts client connections, reads commands in the Redis protocol, passes them to
// sessions and writes the replies.
//
// One goroutine serves one connection. It passes all complete commands that have arrived to the
// session as one batch, and writes the batch's replies with one system call:
//
//	loop:
//	    batch = scanner.scan(buffered bytes)    limits are checked before memory is allocated
//	    if none: read more; grow the buffer only when it is full
//	    session.Serve(batch)                    replies accumulate in a resp.Writer
//	    write the replies, then the pushed data that waited
//
// A second goroutine exists only while pushed data is being written. A connection whose command
// blocks (ConnInfo.Suspend) gives up its goroutine.
//
// The scanner protects redcon's parser, which trusts declared lengths: it overflows on a huge
// length, spins on a huge count and has no limits. redcon decodes only commands that the scanner
// has found complete and within limits.
//
// No mutex is held across a read, a write or a wait, so the package runs under testing/synctest
// with pipes as connections.
package server
