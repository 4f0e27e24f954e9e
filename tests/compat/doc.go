// Package compat tests unmodified client libraries against the real server.
//
// The recorded handshakes in testdata/handshakes cover clients that are not installed.
// redis-py runs if it is installed (Debian: python3-redis), and ioredis and node-redis if
// TEST_NODE_MODULES names a node_modules directory with them. The Java libraries run if Maven is
// installed, redis-rs if Cargo is, and Celery and RQ if TEST_PYTHON_LIBRARIES names a directory with
// them. The Go clients are a separate module, in clients.
package compat
