// Package conformance tests the Go, Python, Node.js and Java clients with one set of scenarios.
//
// Each client runs in an agent, a process that executes one client call for each line of JSON on its
// standard input. The agents contain no checks. A scenario is Go code that drives one agent and
// compares its answers with the state of a three-node cluster. All agents run a scenario at the same
// time, so they share its faults. Meanwhile they increment one counter under one lock.
//
// The other agents than Go's use the packages as users do, installed from a wheel, a tarball and a Maven repository.
// The tests also run the examples in the READMEs and the guides, and the tests in clients/.
package conformance
