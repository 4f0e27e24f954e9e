package console

import (
	"bufio"
	"bytes"
	"context"
	"net/http"
	"strconv"
	"strings"
	"time"

	"kahuna/commands"
	"kahuna/commands/command"
	"kahuna/internal/base/memory"
	"kahuna/internal/redis/acl"
	"kahuna/internal/redis/resp"
)

// conn is a request's session with the command handler.
type conn struct {
	session *commands.Session
	memory  *memory.Account
	w       resp.Writer
}

// run executes commands as one pipeline and returns their replies, which may be errors.
func (c *conn) run(ctx context.Context, cmds [][]string) ([]reply, error) {
	requests := make([]commands.Request, len(cmds))
	for i, args := range cmds {
		for _, arg := range args {
			requests[i].Args = append(requests[i].Args, []byte(arg))
		}
	}
	c.w.Reset()
	c.w.SetProto(3)
	c.session.Serve(ctx, requests, &c.w)
	in := bufio.NewReader(bytes.NewReader(c.w.Bytes()))
	replies := make([]reply, len(cmds))
	for i := range replies {
		r, err := resp.ReadReply(in)
		if err != nil {
			return nil, resp.Error("NOAUTH the session has ended") // The user was deleted.
		}
		replies[i] = reply{r}
	}
	return replies, nil
}

// pipeline runs commands as the request's user in the request's database. Error replies are
// returned as replies.
func (r *request) pipeline(cmds ...[]string) ([]reply, error) {
	if r.scopeErr != nil {
		return nil, r.scopeErr
	}
	if r.conn == nil {
		o := &r.console.options
		r.conn = &conn{memory: o.Memory.NewAccount()}
		// A page tries the commands that it could use, and repeats them with each update. Only logins and actions are logged.
		local := command.Conn{Remote: r.http.RemoteAddr, Unmetered: true, Quiet: r.http.Method != http.MethodPost, Memory: r.conn.memory}
		local.NeedsPassword = o.NeedsPassword
		var user *acl.Entry
		if r.login != nil {
			user = r.login.user
		}
		r.conn.session = o.Commands.OpenLocal(local, user)
		if r.DB != 0 {
			if _, r.scopeErr = r.do("SELECT", strconv.Itoa(r.DB)); r.scopeErr != nil {
				return nil, r.scopeErr
			}
		}
	}
	began := time.Now()
	defer func() { r.busy += time.Since(began) }()
	return r.conn.run(r.http.Context(), cmds)
}

// do runs one command. An error reply is returned as a resp.Error.
func (r *request) do(args ...string) (reply, error) {
	replies, err := r.pipeline(args)
	if err != nil {
		return nilReply, err
	}
	return replies[0], replies[0].err()
}

// deniesName reports whether an error refuses a key or lease rather than a command.
func deniesName(err error) bool {
	return hasPrefix(err, "NOPERM") && !strings.HasSuffix(err.Error(), "' command")
}

// isCollected reports whether an error refuses a read before the safe point.
func isCollected(err error) bool {
	return hasPrefix(err, "ERR") && strings.Contains(err.Error(), " was collected")
}

func hasPrefix(err error, prefix string) bool {
	return err != nil && strings.HasPrefix(err.Error(), prefix+" ")
}

// reply adds accessors that treat a missing part as nil.
type reply struct{ *resp.Reply }

var nilReply = reply{&resp.Reply{Kind: '_'}}

func (r reply) err() error {
	if text := r.Err(); text != "" {
		return resp.Error(text)
	}
	return nil
}

func (r reply) field(name string) reply {
	if f := r.Field(name); f != nil {
		return reply{f}
	}
	return nilReply
}

// IntOf returns an integer field of a map, or 0.
func (r reply) IntOf(name string) int64 { return r.field(name).Int }

// TextOf returns a text field of a map, or "".
func (r reply) TextOf(name string) string { return r.field(name).Text }

func (r reply) at(i int) reply {
	if i < len(r.Parts) {
		return reply{r.Parts[i]}
	}
	return nilReply
}

func (r reply) list() []reply {
	all := make([]reply, len(r.Parts))
	for i, part := range r.Parts {
		all[i] = reply{part}
	}
	return all
}

func (r reply) texts() []string {
	all := make([]string, len(r.Parts))
	for i, part := range r.Parts {
		all[i] = part.Text
	}
	return all
}
