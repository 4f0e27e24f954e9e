// Package scale counts what a cluster costs as it grows. It runs whole nodes with Raft in virtual
// time, with as many partitions as nodes and three replicas of each, and counts the calls and bytes
// on the network and the entries in the logs.
//
// The default tests compare two small clusters. This prints the costs of larger ones:
//
//	go test ./tests/sim/scale -run TestTables -v -nodes 3,9,27,100
//
// Computation and syncs take no virtual time, so only the link delay makes requests share a message
// or a log entry. A node that is short of CPU forms larger batches.
package scale
