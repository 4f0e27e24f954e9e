package release

import (
	"context"
	"crypto/tls"
	"net"
	"time"

	"kahuna/client"
)

// The released API of package client. This file stops compiling if a name or a signature changes.
var (
	_ func(client.Options) *client.Client = client.New
	_ func(error) bool                    = client.Unchanged
	_ func(error) bool                    = client.Uncertain

	_ interface {
		Close()
		Addr() string
		Do(context.Context, ...string) (client.Reply, error)
		Pipeline(context.Context, ...[]string) ([]client.Reply, error)
		Try(context.Context, client.Policy, func(context.Context) error) error
	} = (*client.Client)(nil)

	_ = client.Options{
		Addrs: []string{}, User: "", Password: "", TLS: &tls.Config{}, DialTimeout: time.Second,
		Dial: func(context.Context, string, string) (net.Conn, error) { return nil, nil },
	}
	_ = client.Policy{Attempt: time.Second, Unreachable: time.Second, Repeatable: true, Harmless: true}

	_ interface {
		Nil() bool
		Err() error
		Field(string) *client.Reply
	} = &client.Reply{Kind: byte(0), Text: "", Int: int64(0), Parts: []client.Reply{}}

	_ interface {
		error
		Prefix() string
	} = &client.ServerError{Text: ""}

	_ = []interface {
		error
		Unwrap() error
	}{&client.UnreachableError{Err: error(nil)}, &client.BrokenError{Addr: "", Err: error(nil)}}
)
