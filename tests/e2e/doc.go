// Package e2e tests the real binary on loopback ports with real clients, and under kills, power
// cuts, damaged files, full disks, failed system calls and invalid input.
//
//	go test ./tests/e2e
//	TEST_FULL=1 go test ./tests/e2e -cuts 200 -run PowerCut -timeout 1h
//
// The first command leaves out the long scenarios, unless -run selects them.
// The tests that need root, loop devices or other programs run only with TEST_FULL=1.
// Each test prints its seed. -seed repeats the clients' choices and the faults, but not their
// timing.
//
// Tests that mostly wait for their own servers are parallel. A test must stay serial if it depends on a
// short TTL, reuses a port or mounts a disk.
package e2e
