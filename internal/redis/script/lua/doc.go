// Package lua is a metered interpreter for the language Lua 5.1. It has no libraries; the caller
// puts Go functions into the table of globals.
//
// Compile parses source into a tree of immutable nodes, and a Thread evaluates that tree. Each
// Thread has one stack of values, which holds local variables, arguments and results. A Lua call is
// a Go call, a Lua error is a panic with an *Error, and a coroutine is an iter.Pull iterator.
//
// The interpreter reports its work and its allocations to a Meter, including the growth of the Go
// stack. An error from the Meter aborts the run, and Lua code cannot catch it. The Meter can
// measure how much of the allocated memory is still in use (see memory.go).
//
// A run can be made exact, so that it does not round integers (see exact.go).
//
// Where the reference manual leaves a result open and programs can observe it, the interpreter does
// what Redis does: the order of evaluation and assignment, the length of a table with holes, and
// the wording of errors. The exception is the order of a table's keys (see Table).
package lua
