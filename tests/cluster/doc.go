// Package cluster runs real processes in network namespaces, in scenarios that the random faults of the chaos test
// do not reach. It also holds measurements. Most of its tests run only on request, and -seed repeats their choices.
//
//	go test ./tests/cluster -run HotLock -hot-lock 1 -v       faults under a contended lock
//	go test ./tests/cluster -run Impair -hold 20s -timeout 1h lasting faults and overload
//	go test ./tests/cluster -run Recovery -recovery 1 -v      measure the time to recover, beside etcd's
//	go test ./tests/cluster -run Growth -growth 15m -v        grow from three nodes to nine under load
//	go test ./tests/cluster -run Replace -replace-mib 300 -v  measure the replacement of a node
//
// The tests need root, ip and nft. Those that no flag selects run with TEST_FULL=1.
package cluster
