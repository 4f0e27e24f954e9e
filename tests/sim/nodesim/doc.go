// Package nodesim simulates three or five whole nodes in virtual time, with faulty networks, disks and
// clocks. It runs the product's code from the router and the transaction coordinator down to the store.
//
// A run injects faults from one list while the clients of package workload use all nodes. After
// healing, the cluster must serve again, all locks must expire, each store must be consistent, and all
// replicas must be identical. A vacuous run also fails. Package fakegroup can replace Raft, which makes
// a run ten times cheaper and changes leaders more often. TestContention and TestLockChanges also run
// the servers' RESP sessions, and are the only runs of -short. Every run records requests between
// nodes, and delivers them late.
//
// TestOperator has three to seven servers, whose members change. It follows the procedures of the manual while one
// node fails, and bounds the time for which a partition does not serve.
//
//	go test ./tests/sim/nodesim -run 'TestNodes$' -seeds 50
//	go test ./tests/sim/nodesim -run 'TestNodes$' -seed 17
//	go test ./tests/sim/nodesim -run TestNodesOverFakeGroups -fake-seeds 3000
//	go test ./tests/sim/nodesim -run TestContention -contention-seeds 300
//	go test ./tests/sim/nodesim -run TestLockChanges -lock-seeds 300
//	go test ./tests/sim/nodesim -run TestGuards -guard-seeds 200 -timeout 1h
//	go test ./tests/sim/nodesim -run 'TestOperator$' -operator-seeds 200 -timeout 2h
//
// The seed determines the faults and the choices of the clients and the network, but not goroutine
// scheduling. Repeat a failing seed with -count.
package nodesim
