// Package resptest reads replies for tests that compare their encoding.
package resptest

import (
	"bufio"
	"io"
	"strings"
	"testing/iotest"

	"kahuna/internal/redis/resp"
)

// ReadRaw reads and validates one reply from in and returns its bytes.
func ReadRaw(in *bufio.Reader) (string, error) {
	var raw strings.Builder
	// Reads of single bytes keep the second buffer from taking part of the next reply.
	_, err := resp.ReadReply(bufio.NewReaderSize(io.TeeReader(iotest.OneByteReader(in), &raw), 64))
	return raw.String(), err
}
