package commands

import (
	"kahuna/internal/redis/resp"
)

// invalidationChannel carries the invalidations for RESP2 clients.
const invalidationChannel = "__redis__:invalidate"

func trackingRows(flags string) []Command {
	return []Command{
		{Name: "tracking", Arity: -3, Flags: flags,
			Syntax: "ON | OFF [REDIRECT client-id] [PREFIX prefix [PREFIX prefix ...]] [BCAST] [OPTIN] [OPTOUT] [NOLOOP]",
			Since:  "6.0.0", Complexity: linear("prefixes"), direct: directClientTracking,
			Summary: "Turn client-side caching on or off. This client, or the REDIRECT client on the same node, is " +
				"notified when a key it has read changes on any node."},
		{Name: "trackinginfo", Arity: 2, Flags: flags, Since: "6.2.0", parse: parseTrackingInfo,
			Summary: "Return the tracking options of this connection."},
		{Name: "caching", Arity: 3, Flags: flags, Syntax: "YES | NO", Since: "6.0.0", direct: directClientCaching,
			Summary: "In OPTIN or OPTOUT mode, choose whether the next command or transaction is tracked."},
		{Name: "getredir", Arity: 2, Flags: flags, Since: "6.0.0", parse: parseGetRedir,
			Summary: "Return the ID of the client that receives invalidations: 0 for this one, -1 if tracking is off."},
	}
}

func directClientTracking(s *Session, x *execution) {
	p := parser{h: s.h, args: x.args[2:]}
	on := p.next()
	want := takeTrackingOptions(&p)
	switch {
	case p.err != "":
	case equalFold(on, "ON"), equalFold(on, "OFF"):
		if s.txn.multi != nil {
			s.txn.multi.tracking = true
		}
		s.runOrQueue(x, func(w *resp.Writer) { s.tracking.configure(w, equalFold(on, "ON"), want) })
		return
	default:
		p.fail(errSyntax)
	}
	s.runOrQueue(x, func(w *resp.Writer) { w.Error(p.err) })
}

// takeTrackingOptions consumes the options after ON or OFF.
func takeTrackingOptions(p *parser) *trackingState {
	k := &trackingState{}
	for p.more() {
		switch {
		case len(p.args) > 1 && p.is("REDIRECT"):
			if k.Redirect != 0 {
				p.fail(errManyRedirects)
			}
			if k.Redirect = p.int(); p.err == "" && p.h.clients.get(k.Redirect) == nil {
				p.fail(errNoRedirect)
			}
		case len(p.args) > 1 && p.is("PREFIX"):
			k.Prefixes = append(k.Prefixes, string(p.lookup()))
		case p.is("BCAST"):
			k.Broadcast = true
		case p.is("OPTIN"):
			k.OptIn = true
		case p.is("OPTOUT"):
			k.OptOut = true
		case p.is("NOLOOP"):
			k.NoLoop = true
		default:
			p.fail(errSyntax)
		}
	}
	return k
}

func directClientCaching(s *Session, x *execution) {
	yes, k, err := equalFold(x.args[2], "YES"), s.tracking.state.Load(), ""
	switch {
	case k == nil:
		err = errNotTracking
	case yes && !k.OptIn:
		err = errCachingYes
	case !yes && !equalFold(x.args[2], "NO"):
		err = errSyntax
	case !yes && !k.OptOut:
		err = errCachingNo
	default:
		k.caching = lower(x.args[2])[0]
	}
	s.runOrQueue(x, func(w *resp.Writer) {
		if err != "" {
			w.Error(err)
			return
		}
		w.SimpleString("OK")
	})
}

// expireCaching clears CLIENT CACHING after the command or transaction to which it applied.
func (k *trackingState) expireCaching(s *Session, row *Command) {
	if s.txn.multi == nil && row.parent != "client" {
		k.caching = 0
	}
}

func parseTrackingInfo(*parser) request {
	return request{local: func(c *call) {
		k := c.s.tracking.state.Load()
		flags, redirect := []string{"off"}, int64(-1)
		var prefixes []string
		if k != nil {
			flags, redirect, prefixes = k.flags(), k.Redirect, k.Prefixes
		}
		c.w.Map(3)
		c.w.BulkString("flags")
		c.w.Set(len(flags))
		for _, f := range flags {
			c.w.BulkString(f)
		}
		c.w.BulkString("redirect")
		c.w.Int(redirect)
		c.w.BulkString("prefixes")
		writeStrings(c.w, prefixes)
	}}
}

func (k *trackingState) flags() []string {
	flags := []string{"on"}
	add := func(is bool, name string) {
		if is {
			flags = append(flags, name)
		}
	}
	add(k.Broadcast, "bcast")
	add(k.OptIn, "optin")
	add(k.OptIn && k.caching == 'y', "caching-yes")
	add(k.OptOut, "optout")
	add(k.OptOut && k.caching == 'n', "caching-no")
	add(k.NoLoop, "noloop")
	add(k.broken.Load(), "broken_redirect")
	return flags
}

func parseGetRedir(*parser) request {
	return request{local: func(c *call) { c.w.Int(c.s.tracking.redirectID()) }}
}
