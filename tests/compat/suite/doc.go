// Command suite runs the test suite of Redis against Kahuna, as an external server (runtest --host
// --port), and compares the results with expected.txt:
//
//	go run ./tests/compat/suite                      all listed units
//	go run ./tests/compat/suite -unit unit/expire    one unit; -v shows why a test failed
//	go run ./tests/compat/suite -list                the tests that do not pass, with reasons
//
// expected.txt lists every test that does not pass. A failing test that is not listed is an error,
// and so is a listed test that passes.
//
// The suite comes from the sources of Redis 7.0.15: from `apt-get source redis`, or from the
// directory given by -source. It needs tclsh, but neither a Redis binary nor a C compiler. The
// command runs a copy with the changes in patches.go, and starts a new server for each unit.
package main
