// Package clients tests unmodified Go clients and lock libraries for Redis against the real server.
// It is a separate module, so that they stay out of the product's go.mod.
package clients
