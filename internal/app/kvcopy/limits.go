// Package kvcopy copies keys between a server and the files of package kvfile, for kahuna kv export and kahuna kv import.
package kvcopy

import (
	"fmt"
	"strings"
	"time"

	"kahuna/internal/app/remote"
)

// transactionTimeoutMax is the longest TIMEOUT of BEGIN.
const transactionTimeoutMax = 5 * time.Minute

// begin returns the command that starts a transaction.
func begin(c *remote.Conn, options ...string) []string {
	timeout := min(max(c.Timeout, time.Millisecond), transactionTimeoutMax)
	return append(append([]string{"BEGIN"}, options...), "TIMEOUT", fmt.Sprint(timeout.Milliseconds()))
}

// tooLarge reports whether the server has refused a request or its reply for its size, so that a smaller one may succeed.
func tooLarge(err error) bool {
	return remote.HasPrefix(err, "ERR") && strings.Contains(err.Error(), "too large")
}
