// Package commands runs the commands that clients send. It has the sessions, their pipelines and
// transactions, and the commands that concern a connection or the node, in cmd_<family>.go. Package
// command defines what a command is, and packages data, coordination and admin have the other commands.
//
// After MULTI the session queues requests. EXEC passes them to Backend.Transact: as known
// operations if they consist of operations only, and otherwise as a function that runs them in order.
//
// Options supplies all randomness and time, except for the timeouts of blocking commands. Package
// server owns the connections and calls Session.Serve. See docs/internals/commands.md.
package commands

//go:generate go test -run ^TestReference$ . -rewrite
