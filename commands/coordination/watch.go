package coordination

import (
	"bytes"
	"context"
	"fmt"
	"math"
	"time"

	"kahuna/commands/command"
	"kahuna/internal/base/memory"
	"kahuna/internal/cluster/feed/watchset"
	"kahuna/internal/cluster/router"
	"kahuna/internal/op"
	"kahuna/internal/redis/resp"
)

const (
	// readMilliMax limits KWATCH READ, because the positions of idle watches reach the client only with a reply.
	readMilliMax = 60_000
	// readBytesMax limits the events of one reply, apart from the first.
	readBytesMax = 4 << 20
	// replyGrowthMax is how many times larger than its page a reply can be, for a collection of short elements.
	replyGrowthMax = 8
	// eventFrameBytes covers a reply with one event, apart from its tag and its page.
	eventFrameBytes = 32
	// watchesUnderPressure is how many watches a node still admits when it is close to its memory budget.
	watchesUnderPressure = 10_000
)

const errNoWatchSet = resp.Error("ERR this connection has no watch set; send KWATCH OPEN and add all watches again")

func watchRows() []command.Row {
	return command.Grouped("keys", "", []command.Row{
		{Name: "kwatch", Arity: -2, Flags: "readonly noscript no_multi", Summary: "Wait for many queries of the change feed on one connection.", Sub: []command.Row{
			{Name: "open", Arity: -2, Syntax: "[KEEP]", Parse: parseWatchOpen,
				Summary: "Give this connection an empty watch set, which replaces any earlier one. With KEEP, its watches continue after their pages."},
			{Name: "add", Arity: -4, Syntax: "tag prefix [SINCE timestamp] [COUNT count] [LOCKS] [EXACT] [KEYSONLY] [META]", Parse: parseWatchAdd,
				Summary: "Begin to wait for the next page of a query, and return the timestamp after which the page begins. " +
					"The options and the permissions are those of KCHANGES."},
			{Name: "cancel", Arity: -3, Syntax: "tag [tag ...]", Complexity: command.Linear("tags"), Parse: parseWatchCancel,
				Summary: "End watches, and return how many of them existed."},
			{Name: "read", Arity: 3, Flags: "readonly blocking noscript no_multi", Syntax: "milliseconds",
				Complexity: command.Linear("changes returned"), Parse: parseWatchRead,
				Summary: "Wait until a watch has changes or fails, the time has passed, or another command arrives. Return a list of " +
					"events, each with the tag, the position, the changes and the error. An error ends the watch, and so do changes unless the set has KEEP."},
			{Name: "help", Arity: 2, Summary: command.HelpSummary, Parse: command.ParseHelp},
		}},
	})
}

func parseWatchOpen(p *command.Parser) command.Request {
	keeps := p.Is("KEEP")
	p.End()
	return command.Request{Local: func(c *command.Call) {
		c.Watches.Close()
		c.Watches.Set.Store(watchset.New[*command.WatchRequest](c.Feed, c.Conn.Memory.NewSibling(), &c.WatchCount, keeps))
		c.W.SimpleString("OK")
	}}
}

// withWatchSet returns a request that needs the connection's watch set. A client whose library has silently replaced
// the connection thus learns that it has lost its watches.
func withWatchSet(run func(context.Context, *command.Call, *command.WatchSet) (*command.Wait, error)) command.Request {
	return command.Request{Block: func(ctx context.Context, c *command.Call, _ time.Time) (*command.Wait, error) {
		set := c.Watches.Set.Load()
		if set == nil {
			return nil, errNoWatchSet
		}
		return run(ctx, c, set)
	}}
}

func parseWatchAdd(p *command.Parser) command.Request {
	// The arguments share their memory with the whole pipeline, so the watch keeps copies.
	line := make([][]byte, p.Row.Words(), p.Row.Words()+len(p.Args))
	for _, arg := range p.Args {
		line = append(line, bytes.Clone(arg))
	}
	p.Args = line[p.Row.Words():]
	tag := p.Bounded("tag", p.Limits.NameBytes)
	r := parseChangesRequest(p)
	if r.block > 0 {
		p.Fail("ERR KWATCH ADD takes no BLOCK; give the time to KWATCH READ")
	}
	request := &command.WatchRequest{Row: p.Row, Args: line, Since: r.since, Space: r.query.Space, Meta: r.query.Meta}
	return withWatchSet(func(ctx context.Context, c *command.Call, set *command.WatchSet) (_ *command.Wait, err error) {
		if err := admitWatch(c, set); err != nil {
			return nil, err
		}
		r.query.Since, err = watchStart(ctx, c, r.since)
		if err == nil {
			r.query.Since, err = c.FeedPosition(r.since, r.query.Since)
		}
		if err != nil {
			return nil, r.since.Explain(err)
		}
		r.query.MaxBytes = min(r.query.MaxBytes, uint32(outputLimit(c)/replyGrowthMax))
		if !set.Add(string(tag), r.query, request) {
			return nil, resp.Error(fmt.Sprintf("ERR the tag '%s' is in use; cancel its watch or choose another tag", command.QuoteArg(tag, 128)))
		}
		c.W.Uint(uint64(r.query.Since))
		return nil, nil
	})
}

func admitWatch(c *command.Call, set *command.WatchSet) error {
	if limit := c.Limits.FeedWatches; set.Len() >= limit {
		return resp.Error(fmt.Sprintf("ERR too many watches on this connection (limit %d); cancel some or use another connection", limit))
	}
	if c.Conn.Memory.UnderPressure() && c.WatchCount.Load() >= watchesUnderPressure {
		return router.MemoryError(memory.ErrExhausted)
	}
	return nil
}

// watchStart returns the position at which a watch begins, which is not in the future.
func watchStart(ctx context.Context, c *command.Call, since command.AsOfTime) (op.Timestamp, error) {
	if c.Feed.HasRead(since.Absolute()) {
		return since.Absolute(), nil
	}
	now, err := c.Watches.Present(ctx, c.Backend)
	switch {
	case err != nil:
		return 0, err
	case !since.Given:
		return now, nil
	case since.Absolute() > now:
		return 0, router.ErrFuture
	}
	return since.Resolve(now), nil
}

func parseWatchCancel(p *command.Parser) command.Request {
	tags := p.Words()
	return withWatchSet(func(_ context.Context, c *command.Call, set *command.WatchSet) (*command.Wait, error) {
		cancelled := 0
		for _, tag := range tags {
			if set.Cancel(string(tag)) {
				cancelled++
			}
		}
		c.Reply(cancelled)
		return nil, nil
	})
}

func parseWatchRead(p *command.Parser) command.Request {
	timeout := time.Duration(p.Positive(readMilliMax)) * time.Millisecond
	return withWatchSet(func(_ context.Context, _ *command.Call, set *command.WatchSet) (*command.Wait, error) {
		return &command.Wait{Timeout: timeout, EndsOnInput: true, Slice: true, Begin: set.Await, Finish: finishWatchRead}, nil
	})
}

func finishWatchRead(_ context.Context, c *command.Call, out op.Outcome) error {
	if out.Err != nil {
		return out.Err
	}
	if err := c.Host.Reauthorize(); err != nil {
		return err
	}
	set := c.Watches.Set.Load()
	failForbiddenWatches(c, set)
	events := set.Take(min(readBytesMax, outputLimit(c)/replyGrowthMax))
	c.W.Array(len(events))
	for i := range events {
		e := &events[i]
		c.W.Array(4)
		c.W.BulkString(e.Tag)
		offset := c.W.Len()
		if err := writeWatchPage(c, e); err != nil {
			set.Cancel(e.Tag)
			c.W.Truncate(offset)
			c.W.Uint(uint64(e.Position))
			c.W.Array(0)
			c.W.BulkString(command.ErrorText(err)) // Some libraries discard a whole array that contains an error reply.
			continue
		}
		c.W.Null()
	}
	return nil
}

// outputLimit returns the size of a reply at which the server closes the connection.
func outputLimit(c *command.Call) int {
	if c.Conn.OutputLimit == nil || c.Conn.OutputLimit() <= 0 {
		return math.MaxInt32
	}
	return int(min(c.Conn.OutputLimit(), math.MaxInt32))
}

// failForbiddenWatches ends the watches that a change of the user's rules has forbidden, also if they are idle.
func failForbiddenWatches(c *command.Call, set *command.WatchSet) {
	user := c.Host.User()
	if user == c.Watches.CheckedUser {
		return
	}
	c.Watches.CheckedUser = user
	for tag, r := range set.Requests() {
		if err := c.Host.Authorize(r.Row, r.Args); err != nil {
			set.Fail(tag, err)
		}
	}
}

// writeWatchPage writes the position and the changes of an event.
func writeWatchPage(c *command.Call, e *watchset.Event[*command.WatchRequest]) error {
	r := e.Request
	if err := changesError(&e.Outcome, r.Since, e.Position); err != nil {
		return err
	}
	// The connection may have had another user when it added the watch, which CheckedUser does not show.
	if err := c.Host.Authorize(r.Row, r.Args); err != nil {
		return err
	}
	offset := c.W.Len()
	if err := writeChanges(c.W, r.Space, r.Meta, &e.Outcome.Result); err != nil {
		return err
	}
	// The server would close the connection at each attempt, which would interrupt the other watches.
	if size := c.W.Len() - offset + len(e.Tag) + eventFrameBytes; size > outputLimit(c) {
		return resp.Error(fmt.Sprintf("ERR a page of %d bytes exceeds output-buffer-bytes-max; raise that setting or use KEYSONLY", size))
	}
	return nil
}
