package client

import (
	"context"
	"errors"
	"slices"
	"strings"
)

// A request without a reply can be applied at any later time. It must not change a later hold of the
// same owner, so UNLOCK and LOCKEXTEND name their hold with TOKEN, and LOCK with REPLACE.
//
// A server below cluster version 4 refuses these options, and the request is then repeated without
// them. The refusal is not remembered. A frozen server thus gets the form with the option, and the
// protection begins as soon as an upgrade is finalized.

// serverErrorHas reports whether err is an ERR reply that contains one of the texts.
func serverErrorHas(err error, texts ...string) bool {
	server, ok := errors.AsType[*ServerError](err)
	return ok && server.Prefix() == "ERR" && slices.ContainsFunc(texts, func(text string) bool { return strings.Contains(server.Text, text) })
}

// unsupported reports whether a server has refused an option of a later release or cluster version.
func unsupported(err error) bool {
	return serverErrorHas(err, "ERR wrong number of arguments", "ERR syntax error", "ERR unknown subcommand",
		"ERR value is not an integer", " requires cluster version ")
}

// appendToken appends the option TOKEN if it is wanted and the token is known.
func (g grant) appendToken(args []string, wanted bool) []string {
	if !wanted || g.token == 0 {
		return args
	}
	return append(args, "TOKEN", decimal(g.token))
}

// forGrants pipelines one command for each grant, with its token if the server accepts that. The
// replies may be error replies.
func (c *Client) forGrants(ctx context.Context, grants []grant, command func(g grant, withToken bool) []string) ([]Reply, error) {
	send := func(withToken bool) ([]Reply, error) {
		commands := make([][]string, len(grants))
		for i, g := range grants {
			commands[i] = command(g, withToken)
		}
		return c.Pipeline(ctx, commands...)
	}
	replies, err := send(true)
	if unsupported(firstError(replies)) {
		return send(false)
	}
	return replies, err
}

// takeOver calls lock, which sends LOCK for the names, with or without REPLACE. If the owner already
// has a hold, takeOver finds its token and calls lock again. The new hold then has a token that no
// earlier request of the owner can name.
func (h *claim) takeOver(ctx context.Context, c *Client, names []string, lock func(replace bool) error) error {
	replace := !h.unique || !h.freed.IsZero() // otherwise all requests of the owner are for this hold
	for {
		if h.noHolder && !h.unique { // The owner's hold may belong to the lease's next holder.
			if err := h.lock.Lease.confirmHolder(ctx, c); err != nil {
				return err
			}
		}
		err := lock(replace)
		if Uncertain(err) {
			h.abandon(c, names)
		}
		switch {
		case h.namesHolder() && unsupported(err):
			h.noHolder = true
		case !replace:
			return err
		case serverErrorHas(err, "ERR the owner already holds lock "):
			err := h.lookUp(ctx, c, names)
			if Unchanged(err) || Uncertain(err) {
				return err
			}
			replace = err == nil // The user may lack the permission for LOCKINFO.
		case unsupported(err):
			replace = false
		default:
			return err
		}
	}
}

// abandon records that a LOCK for the names may still be applied. It closes the connection even after the reply
// UNCERTAIN, because a barrier stops only the requests of closed connections.
func (h *claim) abandon(c *Client, names []string) {
	for _, name := range names {
		h.unanswered[name] = true
	}
	if c.conn != nil {
		c.leave()
	}
}

// lookUp reads the tokens of the owner's holds into h.replaces. A lock that it does not hold gets 0.
func (h *claim) lookUp(ctx context.Context, c *Client, names []string) error {
	ctx, stopMonitor := h.pool.monitor(ctx, c.next, h.patience())
	defer stopMonitor()
	ctx, stop := h.pool.whileReceiving(ctx, c, patience{most: h.patience()})
	defer stop()
	for _, name := range names {
		info, err := c.Do(ctx, h.infoCommand(name, true)...)
		if unsupported(err) {
			info, err = c.Do(ctx, h.infoCommand(name, false)...)
		}
		if err != nil {
			return err
		}
		h.replaces[name] = 0
		for _, holder := range parseHolders(info) {
			if holder.Owner == h.lock.Owner {
				h.replaces[name] = holder.Token
			}
		}
	}
	return nil
}
