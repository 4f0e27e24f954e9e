package client

import (
	"bufio"
	"errors"
	"fmt"
	"io"

	"kahuna/internal/redis/resp"
)

// Reply is one reply of RESP2.
type Reply struct {
	Kind  byte // '+', '-', ':', '$', '*', or '_' for nil; after HELLO 3 also '#', a yes (Int 1) or no, and '%', a map: names and values in turn
	Text  string
	Int   int64
	Parts []Reply
}

// Nil tells whether it is nil, which is no value or no array.
func (r *Reply) Nil() bool { return r.Kind == '_' }

// Err is the reply as an error, if it is one.
func (r *Reply) Err() error {
	if r.Kind == '-' {
		return &ServerError{r.Text}
	}
	return nil
}

// Field is a value of a map, which comes as a flat array of names and values; nil when there is no such name.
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
