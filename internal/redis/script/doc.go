// Package script compiles, caches and runs Lua scripts as Redis does, with redis.call, KEYS, ARGV,
// the standard libraries, cjson, cmsgpack, struct, bit and Redis's error texts. Package lua is the
// interpreter. Neither knows about commands or data; a Host executes the script's calls.
//
// Scripts run in a sandbox:
//   - A script cannot reach files, processes or state that outlives it. Tables that scripts share
//     (_G and the libraries) are read-only.
//   - A script has a budget of steps, time and memory. Steps are the interpreter's operations plus
//     the work of library functions and commands. Time excludes commands and waits for the CPU
//     (see budget). Memory is that of the values in use, and is charged before the allocation (see
//     memoryBudget). The scripts of an Engine also share a total memory limit.
//   - pcall cannot catch an exceeded limit or an error of the Host.
//
// Kahuna's tokens and timestamps have more digits than Lua prints. A run therefore becomes exact (see
// lua.Thread.RequireExact) when it calls a command that Redis lacks. If it has rounded an integer before
// that call, it must be repeated (see ErrRounded).
//
// Where C leaves a result to the platform, such as the conversion of a huge number to an integer,
// the libraries follow Redis on x86-64 Linux. TestProgramsLikeRedis compares generated programs with
// a real Redis.
package script
