// Package script compiles, caches and runs Lua scripts as Redis does, with redis.call, KEYS, ARGV,
// cjson, cmsgpack, struct, bit and Redis's error texts. It knows nothing about commands or data; a
// Host executes the script's calls.
//
// Scripts run in a sandbox:
//   - A script cannot reach files, processes or state that outlives it. Tables that scripts share
//     (_G and the libraries) are read-only, which is checked before every store instruction.
//   - A script has a budget of steps, time and memory. Steps are VM instructions plus the work of
//     library functions. Memory counts all allocations, including garbage, and is charged before
//     the allocation. The scripts of an Engine also share a total memory limit.
//   - pcall cannot catch an exceeded limit or an error of the Host.
//
// The VM is an unmodified gopher-lua. It polls its context before every instruction, and the budget
// acts as that context. Four fields that gopher-lua does not export are read by offset
// (internals.go). The compiler rewrites concatenation and modulo to function calls, so that they
// can be charged and match Lua's results. Pattern matching, formatting and number conversion are
// implemented here, because those of gopher-lua differ from Lua's and cannot be bounded.
package script
