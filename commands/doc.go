// Package commands implements the commands that clients send: the command table, argument parsing,
// sessions, replies and the mapping of errors to error replies. Handlers are in cmd_<family>.go.
//
// A command is a row of the table (Command). Its parse function turns the arguments into a request
// of one of three kinds:
//
//   - Operations (op.Op) with a function that writes the reply from their results. The session
//     sends the operations of pipelined commands to the Backend in one call. A request with several
//     operations is atomic.
//   - A local function, for replies that need no partition (PING, CLIENT ID).
//   - A run function, for commands with several steps (SCAN, RENAME). It works through a Doer, so
//     the same code runs directly on the partitions and inside a transaction.
//
// After MULTI the session queues requests. EXEC passes them to Backend.Atomic if they consist of
// operations only, and otherwise runs them in order in one Backend.Transact.
//
// Options supplies all randomness and time, except for the timeouts of blocking commands. Package
// server owns the connections and calls Session.Serve. See docs/internals/commands.md.
package commands

//go:generate go test -run ^TestReference$ . -rewrite
