package node

import (
	"encoding/binary"
	"errors"

	"kahuna/internal/net/rpc"
)

// wake gives a sign to whoever waits for one, now or next. signs has room for one, and one is enough.
func wake(signs chan<- struct{}) {
	select {
	case signs <- struct{}{}:
	default:
	}
}

var errStopping = errors.New("the node is stopping")

// takeUint takes a number off a request.
func takeUint(b []byte) (uint64, []byte, error) {
	v, n := binary.Uvarint(b)
	if n <= 0 {
		return 0, nil, rpc.ErrBadRequest
	}
	return v, b[n:], nil
}

func takeID(b []byte) (uint32, []byte, error) {
	v, rest, err := takeUint(b)
	if err != nil || v > 1<<32-1 {
		return 0, nil, rpc.ErrBadRequest
	}
	return uint32(v), rest, nil
}
