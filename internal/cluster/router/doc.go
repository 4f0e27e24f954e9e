// Package router takes operations to the leaders of the partitions that own their keys. It forwards
// them to other nodes, retries them across elections, splits and merges, resolves the intents that
// block them, and combines range operations over several partitions.
//
// Every operation gets exactly one outcome: a result, or one of this package's errors. Only
// ErrUncertain leaves open whether a write took effect. See docs/internals/routing.md.
package router
