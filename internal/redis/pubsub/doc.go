// Package pubsub holds the subscriptions of one node's clients to channels, patterns and shard
// channels.
//
// A message is delivered once to the clients that are subscribed at that moment, and each of them
// receives the messages of one publisher in order. A subscriber that may have missed a message is
// disconnected (see Loss). Deliver functions run inside Publish under the hub's lock, so they must
// not block or call the hub. In return, no delivery is in flight once Unsubscribe has returned.
//
// A Hub covers one node. A Relay sends each message that is published there to the other nodes,
// whose hubs then deliver it. Subscriptions are not replicated: ClusterNames and ClusterMembers
// query the other nodes on each call.
//
// Keyspace events pass through a queue (see PublishEvent). Those of one key stay in order even if
// different nodes publish them (see order.go).
package pubsub
