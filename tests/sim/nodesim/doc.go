// Package nodesim simulates three whole nodes in virtual time over a faulty network. It runs the
// product's code from the router and the transaction coordinator down to the store on disk.
//
// A run injects faults, splits and merges while the clients of package workload use all nodes.
// After healing, the cluster must serve again, all leases must expire, and each store must be
// consistent. Package fakegroup can replace Raft, which makes a run ten times cheaper and changes
// leaders more often. TestContention and TestLockChanges also run the servers' RESP sessions, and are
// the only runs of -short. Every run records requests between nodes, and delivers them late.
//
//	go test ./tests/sim/nodesim -run 'TestNodes$' -seeds 50
//	go test ./tests/sim/nodesim -run 'TestNodes$' -seed 17
//	go test ./tests/sim/nodesim -run TestNodesOverFakeGroups -fake-seeds 3000
//	go test ./tests/sim/nodesim -run TestContention -contention-seeds 300
//	go test ./tests/sim/nodesim -run TestLockChanges -lock-seeds 300
//
// The seed determines the faults and the choices of the clients and the network, but not goroutine
// scheduling.
package nodesim
