package coordination

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"kahuna/commands/command"
	"kahuna/internal/cluster/router"
	"kahuna/internal/op"
	"kahuna/internal/redis/resp"
)

func changeRows() []command.Row {
	return command.Grouped("keys", "keyspace", []command.Row{
		{Name: "kchanges", Arity: -2, Flags: "readonly blocking noscript no_multi",
			Syntax:     "prefix [SINCE timestamp] [BLOCK milliseconds] [COUNT count] [LOCKS] [EXACT] [KEYSONLY] [META]",
			Complexity: command.Linear("keys with the prefix"), Parse: parseKChanges,
			Summary: "Return, in order, the changes after SINCE (default: now) to keys with a prefix. The reply holds the " +
				"timestamp for the next SINCE and, for each change, the timestamp, key, revision and value. The value is nil " +
				"for a deletion and omitted for a replaced NOREV version. A page never splits a transaction. BLOCK waits for " +
				"the next change. LOCKS follows locks instead of keys. EXACT takes the prefix as one name, and KEYSONLY omits " +
				"the values. META returns each change as a map of timestamp, key, revision, value, previous and event."},
	})
}

// changesRequest is a parsed KCHANGES command.
type changesRequest struct {
	query op.Changes
	since command.AsOfTime
	block time.Duration
	// unread is set if the request has begun to wait without reading first.
	unread bool
}

// metaPageBytes is the page size with META. It leaves room in a result for one more change whose value
// and previous value both have the largest size.
const metaPageBytes = command.PageBytesMax / 4

func parseKChanges(p *command.Parser) command.Request {
	return command.Request{Block: parseChangesRequest(p).run}
}

func parseChangesRequest(p *command.Parser) *changesRequest {
	w := &changesRequest{query: op.Changes{Space: op.SpaceKey, Prefix: p.Prefix(), Limit: pageItems, MaxBytes: command.PageBytesMax}}
	block, count := false, false
	for p.More() {
		switch {
		case !w.since.Given && p.Is("SINCE"):
			w.since = p.Since()
		case !block && p.Is("BLOCK"):
			block, w.block = true, takeBlockTime(p)
		case !count && p.Is("COUNT"):
			count, w.query.Limit = true, uint32(p.Positive(command.PageItemsMax))
		case w.query.Space == op.SpaceKey && p.Is("LOCKS"):
			w.query.Space = op.SpaceLock
		case !w.query.Exact && p.Is("EXACT"):
			w.query.Exact = true
		case !w.query.KeysOnly && p.Is("KEYSONLY"):
			w.query.KeysOnly = true
		case !w.query.Meta && p.Is("META"):
			w.query.Meta, w.query.MaxBytes = true, metaPageBytes
		default:
			p.Fail(command.ErrSyntax)
		}
	}
	return w
}

// takeBlockTime consumes the argument of BLOCK. Zero means the maximum, as for XREAD.
func takeBlockTime(p *command.Parser) time.Duration {
	ms := p.WaitMilli()
	if ms == 0 {
		ms = p.Limits.LockWaitMilli
	}
	return time.Duration(ms) * time.Millisecond
}

// run reads the changes, and returns a wait for the next ones if there are none. A blocking request that
// continues from an earlier page waits at once, and so shares its read with the node's other watchers.
func (w *changesRequest) run(ctx context.Context, c *command.Call, _ time.Time) (*command.Wait, error) {
	var err error
	w.query.Since, err = c.ResolveAsOf(ctx, w.since)
	if err == nil {
		w.query.Since, err = c.FeedPosition(w.since, w.query.Since)
	}
	if err != nil {
		return nil, w.since.Explain(err)
	}
	feed := c.Feed
	w.unread = w.block > 0 && feed.HasRead(w.query.Since)
	if !w.unread {
		out := feed.Changes(ctx, &w.query)
		if w.block == 0 || !isEmptyPage(&out) {
			return nil, w.reply(c.W, &out)
		}
		w.query.Since = out.TS
	}
	begin := func(ctx context.Context, done func(op.Outcome)) { feed.AwaitChanges(ctx, &w.query, nil, done) }
	return &command.Wait{Timeout: w.block, Begin: begin, Finish: w.finish}, nil
}

func isEmptyPage(out *op.Outcome) bool {
	return out.Err == nil && out.Status == op.OK && len(out.Items) == 0
}

func (w *changesRequest) finish(ctx context.Context, c *command.Call, out op.Outcome) error {
	if out.Err == nil && out.TS == 0 { // unblocked as a timeout
		out.TS, out.Found = w.query.Since, true
	}
	if w.unread {
		out = w.readAfterWait(ctx, c.Feed, out)
	}
	if err := c.Host.Reauthorize(); err != nil {
		return err
	}
	return w.reply(c.W, &out)
}

// readAfterWait returns the outcome of a request that has waited without reading. A wait that has ended
// early may have missed changes that preceded the request, so the request reads them now. A
// shell pipe cancels the wait by closing its sending half, and still expects them.
func (w *changesRequest) readAfterWait(ctx context.Context, feed command.Feed, waited op.Outcome) op.Outcome {
	switch {
	case isEmptyPage(&waited) && waited.Found:
		w.query.Since = waited.TS
		return feed.Changes(ctx, &w.query)
	case errors.Is(waited.Err, router.ErrTryAgain):
		if out := feed.Changes(ctx, &w.query); len(out.Items) > 0 {
			return out
		}
	}
	return waited
}

func (w *changesRequest) reply(to *resp.Writer, out *op.Outcome) error {
	if err := changesError(out, w.since, w.query.Since); err != nil {
		return err
	}
	to.Array(2)
	return writeChanges(to, w.query.Space, w.query.Meta, &out.Result)
}

// writeChanges writes two elements: the position of a page, and its changes.
func writeChanges(to *resp.Writer, space op.Space, meta bool, page *op.Result) error {
	to.Uint(uint64(page.TS))
	to.Array(len(page.Items))
	write := writeChange
	if meta {
		write = writeChangeMap
	}
	for i := range page.Items {
		if err := write(to, space, &page.Items[i]); err != nil {
			return err
		}
	}
	return nil
}

// changesError returns the error of a read from a position. It quotes since if the client has given that.
func changesError(out *op.Outcome, since command.AsOfTime, position op.Timestamp) error {
	if !since.Given {
		since.Typed = fmt.Sprint("SINCE ", position)
	}
	switch {
	case out.Err != nil:
		return since.Explain(out.Err)
	case out.Status == op.Collected:
		return resp.Error(fmt.Sprintf("ERR the history after %s was collected: SINCE is too old. "+
			"Read the current state and continue from its timestamp",
			strings.TrimPrefix(since.Typed, "SINCE ")))
	case out.Status != op.OK:
		return resp.Error(fmt.Sprintf("ERR unknown result status %d; check whether other nodes run a newer version", out.Status))
	}
	return nil
}

func writeChange(w *resp.Writer, space op.Space, it *op.Item) error {
	parts := 4
	if it.Lost {
		parts = 3
	}
	w.Array(parts)
	w.Uint(uint64(it.TS))
	w.Bulk(op.ClientName(it.Key))
	w.Uint(it.Rev)
	if it.Lost {
		return nil
	}
	return writeChangeValue(w, space, it)
}

// writeChangeMap writes a change for META. The map lacks a value that is not available, because nil means
// that the name did not exist.
func writeChangeMap(w *resp.Writer, space op.Space, it *op.Item) error {
	if it.Meta == nil {
		return fmt.Errorf("%w: the change of '%s' lacks its event", router.ErrFault, command.QuoteArg(it.Key, 128))
	}
	var failed error
	value := func(it *op.Item) command.WriterFunc {
		return func(w *resp.Writer) { failed = cmp.Or(failed, writeChangeValue(w, space, it)) }
	}
	fields := command.Map{{"timestamp", it.TS}, {"key", op.ClientName(it.Key)}, {"revision", it.Rev}}
	if !it.Lost {
		fields = append(fields, command.Map{{"value", value(it)}}...)
	}
	if p := &it.Meta.Previous; !p.Lost {
		previous := &op.Item{Key: it.Key, Deleted: p.Deleted, Type: p.Type, Value: p.Value}
		fields = append(fields, command.Map{{"previous", value(previous)}}...)
	}
	event := it.Meta.Event.String()
	command.Write(w, append(fields, command.Map{{"event", command.OrNil(event, event != "")}}...))
	return failed
}

func writeChangeValue(w *resp.Writer, space op.Space, it *op.Item) error {
	switch {
	case it.Deleted:
		w.Null()
	case space == op.SpaceLock:
		l, err := op.DecodeLock(it.Value)
		if err != nil {
			return fmt.Errorf("%w: cannot decode the stored state of lock '%s'", router.ErrFault, command.QuoteArg(it.Key, 128))
		}
		writeLock(w, it.Key, &l, nil, func(h op.Hold) any { return h.TTLMilli })
	default:
		return command.WriteTyped(w, it.Type, it.Value)
	}
	return nil
}
