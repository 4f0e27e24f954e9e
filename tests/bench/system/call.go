package system

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"kahuna/tests/bench/resp"
)

// value is a whole reply: the text of a string or an integer, or the items of an array.
type value struct {
	text  string
	items []value
}

// field returns an entry of a map, which RESP2 sends as an array of names and values.
func (v value) field(name string) value {
	for i := 0; i+1 < len(v.items); i += 2 {
		if v.items[i].text == name {
			return v.items[i+1]
		}
	}
	return value{}
}

// callTimeout exceeds the server's request timeout, so that the server's error arrives first.
const callTimeout = 10 * time.Second

// call runs one command on a new connection.
func (cr Credentials) call(addr string, args ...string) (value, error) {
	c, err := cr.dial(addr, callTimeout)
	if err != nil {
		return value{}, err
	}
	defer c.Close()
	var r resp.Reply
	if err := c.Call(&r, args...); err != nil {
		return value{}, err
	}
	v, err := readValue(c, r)
	if err != nil {
		return v, fmt.Errorf("%s: %w", strings.Join(args, " "), err)
	}
	return v, nil
}

// readValue reads the rest of the reply that begins with r.
func readValue(c *resp.Conn, r resp.Reply) (v value, err error) {
	switch r.Kind {
	case resp.Error:
		return v, errors.New(string(r.Bytes))
	case resp.Integer:
		v.text = strconv.FormatInt(r.Int, 10)
	case resp.Array:
		v.items = make([]value, r.Int)
		for i := range v.items {
			if err := c.Read(&r); err != nil {
				return v, err
			}
			if v.items[i], err = readValue(c, r); err != nil {
				return v, err
			}
		}
	default:
		v.text = string(r.Bytes)
	}
	return v, nil
}
