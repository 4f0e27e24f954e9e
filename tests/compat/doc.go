// Package compat tests unmodified client libraries against the real server.
//
// Clients that cannot be installed are replayed from recorded handshakes (testdata/handshakes).
// redis-py runs if it is installed (Debian: python3-redis), and ioredis and node-redis if
// TEST_NODE_MODULES names a node_modules directory with them. The Go clients are a separate
// module, in clients.
package compat
