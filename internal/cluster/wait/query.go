package wait

import (
	"context"
	"slices"
	"sync"

	"kahuna/internal/cluster/partition"
	"kahuna/internal/net/rpc"
	"kahuna/internal/op"
)

// The flags that a leader returns for the keys of a keyRequest.
const (
	keyFree       = iota // The key has no waiter with a lower ticket.
	keyReserved          // It has one, or a read has failed or is not confirmed.
	keyAbsent            // A read has found no key, or no elements at the request's timestamp.
	keyFilled            // A read has found elements at that timestamp.
	keyUnanswered        // The leader has not answered. Nodes do not send this value.
)

// keyQuery is a keyRequest for the keys that one node leads.
type keyQuery struct {
	keyRequest
	node       string
	indexes    []int // Of its keys among those of the command.
	partitions []uint32
	flags      []byte // The answer, or nil.
	confirmed  bool   // Whether the node has confirmed the request's terms.
}

// askLeaders sends one keyRequest to each node that leads some of the keys, and returns the keys' flags.
// With that call, this node and another one confirm each other's reads; see partition.Confirmer.
func (w *keyWait) askLeaders(ctx context.Context, keys [][]byte, at op.Timestamp) []byte {
	queries := w.queriesFor(keys, at)
	local, remote := queries[0], queries[1:]
	if len(remote) > 0 {
		local.confirmer = w.s.router.RemoteConfirmer(remote[0].node, local.partitions...)
		remote[0].terms = local.confirmer.Terms
	}
	needsConfirmation := len(local.confirmer.Terms) > 0
	switch {
	case len(local.keys) == 0:
		w.s.askAll(ctx, remote)
	case needsConfirmation && at == 0: // The confirmation must follow the reads.
		w.s.ask(ctx, local)
		w.s.askAll(ctx, remote)
	default:
		w.s.askAll(ctx, queries)
	}
	if needsConfirmation && !remote[0].confirmed {
		local.discardReads()
	}
	flags := slices.Repeat([]byte{keyUnanswered}, len(keys))
	for _, q := range queries {
		for i, flag := range q.flags {
			flags[q.indexes[i]] = flag
		}
	}
	return flags
}

func (q *keyQuery) discardReads() {
	for i, flag := range q.flags {
		if flag == keyAbsent || flag == keyFilled {
			q.flags[i] = keyReserved
		}
	}
}

// queriesFor groups keys by their leaders. The first query is for this node, and may have no keys.
func (w *keyWait) queriesFor(keys [][]byte, at op.Timestamp) []*keyQuery {
	req := keyRequest{typ: w.Type, group: string(w.Group), ticket: w.ticket, onlyKey: len(keys) == 1, at: at}
	queries := []*keyQuery{{keyRequest: req, node: w.s.self}}
	for i, key := range keys {
		node := w.s.keyNode(key)
		n := slices.IndexFunc(queries, func(q *keyQuery) bool { return q.node == node })
		if n < 0 {
			n = len(queries)
			queries = append(queries, &keyQuery{keyRequest: req, node: node})
		}
		q := queries[n]
		q.keys = append(q.keys, string(key))
		q.indexes = append(q.indexes, i)
		q.partitions = append(q.partitions, w.s.router.Partition(op.Key(key)))
	}
	return queries
}

// askAll runs queries concurrently.
func (s *Service) askAll(ctx context.Context, queries []*keyQuery) {
	var calls sync.WaitGroup
	for i, q := range slices.Backward(queries) {
		if i == 0 {
			s.ask(ctx, q)
			break
		}
		calls.Add(1)
		s.running.Go(func() {
			defer calls.Done()
			s.ask(ctx, q)
		})
	}
	calls.Wait()
}

// ask sets the flags of a query, if its node answers.
func (s *Service) ask(ctx context.Context, q *keyQuery) {
	switch {
	case q.node == "" || ctx.Err() != nil:
	case q.node == s.self:
		q.flags, _ = s.keys.answer(ctx, q.keyRequest)
	default:
		q.confirmer = s.router.Confirmer(q.partitions...)
		response, _ := keysMethod.Call(ctx, s.deps.Endpoint, q.node, q.keyRequest)
		if len(response) >= len(q.keys) && s.router.Confirms(q.confirmer) {
			q.flags = response[:len(q.keys)]
			q.confirmed = len(response) > len(q.keys)
		}
	}
}

// answer returns one flag for each key of a request. A further byte confirms the request's terms.
func (t *KeyTable) answer(ctx context.Context, req keyRequest) (response rpc.Raw, err error) {
	if req.at != 0 {
		response = t.readAt(ctx, req)
	} else {
		response, err = t.admit(ctx, req)
	}
	if len(req.terms) > 0 && t.s.router.Confirms(partition.Confirmer{Terms: req.terms}) {
		response = append(response, 1)
	}
	return response, err
}

// readAt finds out which keys held elements at the request's timestamp.
func (t *KeyTable) readAt(ctx context.Context, req keyRequest) []byte {
	flags := make([]byte, len(req.keys))
	for i, out := range t.s.router.ReadFor(ctx, req.confirmer, req.at, readsOf(req.keys)) {
		switch {
		case out.Err != nil || out.Status != op.OK:
			flags[i] = keyReserved
		case out.Found && out.Key().Type == req.typ:
			flags[i] = keyFilled
		default:
			flags[i] = keyAbsent
		}
	}
	return flags
}

func readsOf(keys []string) []op.Op {
	reads := make([]op.Op, len(keys))
	for i, key := range keys {
		reads[i] = &op.GetRaw{Key: []byte(key)}
	}
	return reads
}
