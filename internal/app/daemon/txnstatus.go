package daemon

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"sync"
	"time"

	"kahuna/internal/cluster/node"
	"kahuna/internal/net/rpc"
	"kahuna/internal/op"
	"kahuna/txn/coord"
)

// statusTimeout is the time after which a node that has not replied is treated as down.
const statusTimeout = 2 * time.Second

// answerStatus returns this node's view of a transaction to another node. A node that is still
// starting has no transactions.
func (k *kahunaNode) answerStatus(_ context.Context, body []byte) ([]byte, error) {
	start, n := binary.Uvarint(body)
	if n <= 0 || n != len(body) {
		return nil, errors.New("not a transaction's start")
	}
	var s coord.Status
	if c := k.coord.Load(); c != nil {
		s = c.LocalStatus(op.Timestamp(start))
	}
	return binary.AppendUvarint([]byte{byte(s.State)}, uint64(s.At)), nil
}

// askStatus queries all other nodes concurrently. An unreachable or slow node is treated as not
// knowing the transaction. An error reply is returned as an error, because that node may know it.
func askStatus(ctx context.Context, n *node.Node, start op.Timestamp) (found coord.Status, err error) {
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	var mu sync.Mutex
	var asking sync.WaitGroup
	for _, node := range n.Membership().Peers() {
		asking.Go(func() {
			answer, failed := n.Endpoint().Call(ctx, node, rpc.TxnStatus, binary.AppendUvarint(nil, uint64(start)))
			var remote *rpc.RemoteError
			if failed != nil && !errors.As(failed, &remote) {
				return
			}
			s, failed := parseStatus(answer, failed)
			mu.Lock()
			defer mu.Unlock()
			if err = errors.Join(err, failed); s.State != 0 {
				found = s
			}
		})
	}
	asking.Wait()
	return found, err
}

func parseStatus(answer []byte, err error) (s coord.Status, _ error) {
	if err != nil {
		return s, err
	}
	if len(answer) < 2 {
		return s, fmt.Errorf("an answer of %d bytes about a transaction", len(answer))
	}
	at, n := binary.Uvarint(answer[1:])
	if n <= 0 || n != len(answer)-1 || op.TxnStatus(answer[0]) > op.TxnAborted {
		return s, errors.New("a damaged answer about a transaction")
	}
	return coord.Status{State: op.TxnStatus(answer[0]), At: op.Timestamp(at)}, nil
}
