// Package e2e tests the real binary on loopback ports with real clients, and under kills, power
// cuts, damaged files, full disks, failed system calls and invalid input.
//
//	go test ./tests/e2e                   the default run, a few minutes
//	go test ./tests/e2e -short            fewer kills, power cuts and bit flips
//	go test ./tests/e2e -cuts 200 -run PowerCut -timeout 1h
//
// A test that lacks root, loop devices or redis-server is skipped, or fails with REQUIRE_RIG=1.
// Each test prints its seed. -seed repeats the clients' choices and the faults, but not their
// timing.
package e2e
