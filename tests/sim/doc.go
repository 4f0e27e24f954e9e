// Package sim simulates the partitions of a cluster in virtual time over a faulty network. It runs
// the product's code from the proposal queue down to the write-ahead log and the store on disk.
//
// A run injects faults while the clients of package workload use registers, locks, sequences and
// counters. After healing, the cluster must serve again, all leases must expire, and all replicas
// must be identical. The history is then checked outside the bubble. A vacuous run also fails.
//
//	go test ./tests/sim -run TestSim -seeds 50        more seeds
//	go test ./tests/sim -run TestSim -seed 17         one seed
//
// The seed determines the faults and the choices of the clients and the network, but not goroutine
// scheduling. Repeat a failing seed with -count.
package sim
