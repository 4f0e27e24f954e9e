package kvcopy

import (
	"fmt"
	"regexp"
	"time"

	"kahuna/internal/app/remote"
)

// The highest values of the settings name-bytes-max and value-bytes-max.
const (
	nameBytesMax  = 8 << 10
	valueBytesMax = 4 << 20
)

// transactionBytesDefault is the default of transaction-bytes-max.
const transactionBytesDefault = 64 << 20

// transactionTimeoutMax is the longest TIMEOUT of BEGIN.
const transactionTimeoutMax = 5 * time.Minute

// begin returns the command that starts a transaction.
func begin(c *remote.Conn, options ...string) []string {
	timeout := min(max(c.Timeout, time.Millisecond), transactionTimeoutMax)
	return append(append([]string{"BEGIN"}, options...), "TIMEOUT", fmt.Sprint(timeout.Milliseconds()))
}

// elementError matches the refusals for a size that concern one name or value.
var elementError = regexp.MustCompile(`ERR (name|value|stream entry|argument is) too large`)
