package client

import (
	"bufio"
	"cmp"
	"errors"
	"fmt"
	"io"
	"slices"

	"kahuna/internal/redis/resp"
)

// Reply is a server reply.
type Reply struct {
	// Kind is the RESP type: '+', '-', ':', '$', '*', or '_' for nil. After HELLO 3 it can also be
	// '#' for a boolean (Int is 1 or 0), ',' for a double (in Text), '~' for a set, or '%' for a
	// map (Parts alternates names and values).
	Kind  byte
	Text  string
	Int   int64
	Parts []Reply
}

// Nil reports whether r is a nil string or nil array.
func (r *Reply) Nil() bool { return r.Kind == '_' }

// Err returns a *ServerError if r is an error reply, and nil otherwise.
func (r *Reply) Err() error {
	if r.Kind == '-' {
		return &ServerError{r.Text}
	}
	return nil
}

// Field returns the value for name in a map or flat array of pairs, or nil if it is absent.
func (r *Reply) Field(name string) *Reply {
	for i := 0; i+1 < len(r.Parts); i += 2 {
		if r.Parts[i].Text == name {
			return &r.Parts[i+1]
		}
	}
	return nil
}

// read reads one reply from in.
func read(in *bufio.Reader) (Reply, error) {
	r, err := resp.ReadReply(in)
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		err = fmt.Errorf("the server ended the connection: %w", err)
	}
	if err != nil {
		return Reply{}, err
	}
	return convert(r), nil
}

func convert(r *resp.Reply) Reply {
	reply := Reply{Kind: r.Kind, Text: r.Text, Int: r.Int}
	for _, part := range r.Parts {
		reply.Parts = append(reply.Parts, convert(part))
	}
	return reply
}

// number returns an integer field of a map, or 0 if it is absent.
func (r *Reply) number(name string) int64 {
	if f := r.Field(name); f != nil {
		return f.Int
	}
	return 0
}

// text returns a string field of a map, or "" if it is absent.
func (r *Reply) text(name string) string {
	if f := r.Field(name); f != nil {
		return f.Text
	}
	return ""
}

// checkPage checks that r is a position and a list of entries with at least three elements each.
func (r *Reply) checkPage(command string) error {
	if len(r.Parts) != 2 || slices.ContainsFunc(r.Parts[1].Parts, func(entry Reply) bool { return len(entry.Parts) < 3 }) {
		return fmt.Errorf("malformed reply to %s", command)
	}
	return nil
}

// firstError returns the first error reply, or nil.
func firstError(replies []Reply) (err error) {
	for i := range replies {
		err = cmp.Or(err, replies[i].Err())
	}
	return err
}
