package system

import (
	"fmt"
	"strings"
	"time"

	"kahuna/tests/bench/resp"
)

// callTimeout exceeds the server's request timeout, so that the server's error arrives first.
const callTimeout = 10 * time.Second

// call runs one command on a new connection.
func (cr Credentials) call(addr string, args ...string) (resp.Value, error) {
	c, err := cr.dial(addr, callTimeout)
	if err != nil {
		return resp.Value{}, err
	}
	defer c.Close()
	c.AppendStrings(args...)
	if err := c.Flush(); err != nil {
		return resp.Value{}, err
	}
	v, err := c.ReadValue()
	if err != nil {
		return v, fmt.Errorf("%s: %w", strings.Join(args, " "), err)
	}
	return v, nil
}
