// Package lockrun implements `kahuna lock` and `kahuna lease`: it runs a command while holding
// locks or a lease, which package client acquires and renews.
//
// Invariant: the command runs only while they are held, as far as a client can ensure. If renewal
// fails, the command and its descendants are killed before the lease expires. A client cannot
// protect against being paused beyond its TTL; the fencing token covers that case.
package lockrun
