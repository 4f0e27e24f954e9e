package commands

import (
	"kahuna/commands/command"
	"kahuna/internal/redis/resp"
)

// invalidationChannel carries the invalidations for RESP2 clients.
const invalidationChannel = "__redis__:invalidate"

func trackingRows(flags string) []command.Row {
	return []command.Row{
		{Name: "tracking", Arity: -3, Flags: flags,
			Syntax: "ON | OFF [REDIRECT client-id] [PREFIX prefix [PREFIX prefix ...]] [BCAST] [OPTIN] [OPTOUT] [NOLOOP]",
			Since:  "6.0.0", Complexity: command.Linear("prefixes"), Direct: direct(directClientTracking),
			Summary: "Turn client-side caching on or off. This client, or the REDIRECT client on the same node, is " +
				"notified when a key it has read changes on any node."},
		{Name: "trackinginfo", Arity: 2, Flags: flags, Since: "6.2.0", Parse: command.NoArgs(runTrackingInfo),
			Summary: "Return the tracking options of this connection."},
		{Name: "caching", Arity: 3, Flags: flags, Syntax: "YES | NO", Since: "6.0.0", Direct: direct(directClientCaching),
			Summary: "In OPTIN or OPTOUT mode, choose whether the next command or transaction is tracked."},
		{Name: "getredir", Arity: 2, Flags: flags, Since: "6.0.0", Parse: command.NoArgs(runGetRedir),
			Summary: "Return the ID of the client that receives invalidations: 0 for this one, -1 if tracking is off."},
	}
}

func directClientTracking(s *Session, x *execution) {
	p := command.Parser{Client: &s.Client, Args: x.args[2:]}
	on := p.Next()
	want := takeTrackingOptions(&p)
	switch {
	case p.Err != "":
	case command.EqualFold(on, "ON"), command.EqualFold(on, "OFF"):
		if s.txn.multi != nil {
			s.txn.multi.tracking = true
		}
		s.runOrQueue(x, func() error { return s.tracking.configure(command.EqualFold(on, "ON"), want) })
		return
	default:
		p.Fail(command.ErrSyntax)
	}
	s.runOrQueue(x, func() error { return resp.Error(p.Err) })
}

// takeTrackingOptions consumes the options after ON or OFF.
func takeTrackingOptions(p *command.Parser) *trackingState {
	k := &trackingState{}
	for p.More() {
		switch {
		case len(p.Args) > 1 && p.Is("REDIRECT"):
			if k.Redirect != 0 {
				p.Fail(errManyRedirects)
			}
			k.Redirect = p.Int()
			if p.Err == "" && handlerOf(p.Host).clients.get(k.Redirect) == nil {
				p.Fail(errNoRedirect)
			}
		case len(p.Args) > 1 && p.Is("PREFIX"):
			k.Prefixes = append(k.Prefixes, string(p.Lookup()))
		case p.Is("BCAST"):
			k.Broadcast = true
		case p.Is("OPTIN"):
			k.OptIn = true
		case p.Is("OPTOUT"):
			k.OptOut = true
		case p.Is("NOLOOP"):
			k.NoLoop = true
		default:
			p.Fail(command.ErrSyntax)
		}
	}
	return k
}

func directClientCaching(s *Session, x *execution) {
	var err error
	yes, k := command.EqualFold(x.args[2], "YES"), s.tracking.state.Load()
	switch {
	case k == nil:
		err = resp.Error(errNotTracking)
	case yes && !k.OptIn:
		err = resp.Error(errCachingYes)
	case !yes && !command.EqualFold(x.args[2], "NO"):
		err = resp.Error(command.ErrSyntax)
	case !yes && !k.OptOut:
		err = resp.Error(errCachingNo)
	default:
		k.caching = command.Lower(x.args[2])[0]
	}
	s.runOrQueue(x, func() error { return err })
}

// expireCaching clears CLIENT CACHING after the command or transaction to which it applied.
func (k *trackingState) expireCaching(s *Session, row *command.Row) {
	if s.txn.multi == nil && row.Parent != "client" {
		k.caching = 0
	}
}

func runTrackingInfo(c *command.Call) {
	k := sessionOf(c.Host).tracking.state.Load()
	flags, redirect := []string{"off"}, int64(-1)
	var prefixes []string
	if k != nil {
		flags, redirect, prefixes = k.flags(), k.Redirect, k.Prefixes
	}
	c.Reply(command.Map{{"flags", command.Set(flags)}, {"redirect", redirect}, {"prefixes", prefixes}})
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

func runGetRedir(c *command.Call) { c.W.Int(sessionOf(c.Host).tracking.redirectID()) }
