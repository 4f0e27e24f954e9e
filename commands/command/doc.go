// Package command holds what the implementations of all commands share: the rows of the command table,
// the argument parser, replies, and the mapping of errors to error replies.
//
// A Row's Parse function turns the arguments into a Request of one of these kinds:
//
//   - Operations (op.Op) with a function that writes the reply from their results. The session
//     sends the operations of pipelined commands to the Backend in one call. A request with several
//     operations is atomic.
//   - A Local function, for replies that need no partition (PING, CLIENT ID).
//   - A Run function, for commands with several operations (SCAN, RENAME). It works through a Call, so
//     the same code runs directly on the partitions and inside a transaction.
//   - A Block function, for commands that may wait (BLPOP). Transactions use Ops or Run instead.
package command
