package client

import (
	"errors"
	"strings"
)

// ServerError is an error reply.
type ServerError struct{ Text string }

func (e *ServerError) Error() string { return e.Text }

// Prefix returns the first word of the error, which identifies its kind.
func (e *ServerError) Prefix() string {
	word, _, _ := strings.Cut(e.Text, " ")
	return word
}

// UnreachableError reports that no address accepted a connection. Nothing was sent.
type UnreachableError struct{ Err error }

func (e *UnreachableError) Error() string {
	return "no server can be reached: " + strings.ReplaceAll(e.Err.Error(), "\n", "; ")
}

func (e *UnreachableError) Unwrap() error { return e.Err }

// BrokenError reports that the connection failed before all replies arrived. The commands may or
// may not take effect.
type BrokenError struct {
	Addr string
	Err  error
}

func (e *BrokenError) Error() string { return e.Addr + " gave no answer: " + e.Err.Error() }
func (e *BrokenError) Unwrap() error { return e.Err }

// tooManyClients is the reply to a connection beyond the server's limit.
const tooManyClients = "ERR max number of clients reached"

// Unchanged reports whether err guarantees that the request had no effect. It can be retried,
// preferably on another server.
func Unchanged(err error) bool {
	if server := (*ServerError)(nil); errors.As(err, &server) {
		switch server.Prefix() {
		case "TRYAGAIN", "CLUSTERDOWN", "LOADING", "MASTERDOWN":
			return true
		}
		return strings.HasPrefix(server.Text, tooManyClients)
	}
	unreachable := (*UnreachableError)(nil)
	return errors.As(err, &unreachable)
}

// Uncertain reports whether the request may have taken effect, or still may.
func Uncertain(err error) bool {
	if server := (*ServerError)(nil); errors.As(err, &server) {
		return server.Prefix() == "UNCERTAIN"
	}
	broken := (*BrokenError)(nil)
	return errors.As(err, &broken)
}
