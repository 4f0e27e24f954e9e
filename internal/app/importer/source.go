package importer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"kahuna/client"
	"kahuna/internal/app/remote"
	"kahuna/internal/base/clock/backoff"
)

// source is a connection to one process of the source. If it finds another process at the address,
// its requests fail with errSourceChanged.
type source struct {
	name    string // for errors
	options client.Options
	timeout time.Duration
	client  *client.Client
	info    info // as of the first connection; nil before it
	// connections counts the connections since use. A WATCH does not outlive its connection.
	connections int
	connected   bool // the current connection has passed identify

	evictions *evictions
	// freeBytes is the server's free memory at the time memoryRead.
	freeBytes  int64
	memoryRead time.Time
	// scriptRefusals says, for each type, how many of evalCommands do not work.
	scriptRefusals map[*dataType]int
}

func (p *pass) newSource(name string, o client.Options) *source {
	return &source{name: name, options: o, timeout: p.o.Timeout, client: client.New(o), evictions: p.evictions, scriptRefusals: map[*dataType]int{}}
}

func (s *source) close() { s.client.Close() }

// use makes the next request open a new connection, to a database.
func (s *source) use(db int) {
	s.close()
	s.options.DB = db
	s.client = client.New(s.options)
	s.connections, s.connected = 0, false
}

// failed names the server in an error, which may be nil.
func (s *source) failed(err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%s: %w", s.name, err)
}

// send runs read-only commands until none fails for a temporary reason. Other error replies are
// returned among the replies. Without commands, it only connects.
//
// Unlike remote.Conn, it keeps its connection after an error reply, because identify may be unable to accept another.
func (s *source) send(ctx context.Context, commands ...[]string) ([]client.Reply, error) {
	ctx, cancel := context.WithTimeout(ctx, s.timeout)
	defer cancel()
	began := time.Now()
	for pauses := backoff.New(20*time.Millisecond, time.Second); ; {
		replies, err := s.attempt(ctx, commands)
		_, replied := errors.AsType[*client.ServerError](err)
		wrongAddress := s.info == nil && !replied && time.Since(began) >= remote.UnreachableTimeout
		if !temporary(err) || wrongAddress || !pauses.Pause(ctx) {
			return replies, s.failed(err)
		}
	}
}

// do is send for one command, whose error reply is an error.
func (s *source) do(ctx context.Context, args ...string) (client.Reply, error) {
	replies, err := s.send(ctx, args)
	if err != nil {
		return client.Reply{}, err
	}
	return replies[0], s.failed(replies[0].Err())
}

// ask is send for one command about a key. An error reply becomes a *refusedError.
func (s *source) ask(ctx context.Context, args ...string) (client.Reply, error) {
	replies, err := s.send(ctx, args)
	switch {
	case err != nil:
		return client.Reply{}, err
	case replies[0].Err() != nil:
		return client.Reply{}, &refusedError{"source", replies[0].Text}
	}
	return replies[0], nil
}

// temporary reports whether a request that has failed with err may succeed later.
func temporary(err error) bool {
	return remote.HasPrefix(err, "BUSY") || client.Unchanged(err) || client.Uncertain(err)
}

func (s *source) attempt(ctx context.Context, commands [][]string) ([]client.Reply, error) {
	if !s.connected {
		if err := s.identify(ctx); err != nil {
			return nil, err
		}
	}
	if len(commands) == 0 {
		return nil, nil
	}
	if err := s.watchMemory(ctx); err != nil {
		return nil, err
	}
	return s.pipeline(ctx, commands...)
}

// pipeline sends commands once. An error reply is an error unless it concerns only its command.
func (s *source) pipeline(ctx context.Context, commands ...[]string) ([]client.Reply, error) {
	replies, err := s.client.Pipeline(ctx, commands...)
	if err != nil {
		s.connected = false
		return nil, err
	}
	for i := range replies {
		switch refused := replies[i].Err(); {
		case remote.HasPrefix(refused, "MOVED", "ASK"):
			return nil, fmt.Errorf("%w: a key is on another node of the cluster (%.100s)", errSourceChanged, replies[i].Text)
		case remote.HasPrefix(refused, "NOAUTH") || temporary(refused):
			return nil, refused
		}
	}
	return replies, nil
}

// identify connects, and checks that the process is the one of the earlier connections. A SCAN cursor
// means nothing to another process, which hashes names differently.
func (s *source) identify(ctx context.Context) error {
	now, err := s.readInfo(ctx)
	switch {
	case err != nil:
		return err
	case s.info == nil:
		s.info = now
	case now["run_id"] != s.info["run_id"]:
		return fmt.Errorf("%w: the server was restarted or replaced", errSourceChanged)
	case now["run_id"] == "" && s.connections > 0:
		return fmt.Errorf("%w: the connection broke, and INFO does not show whether the server was restarted", errSourceChanged)
	}
	s.connected = true
	s.connections++
	return s.observeMemory(now)
}

func (s *source) readInfo(ctx context.Context) (info, error) {
	replies, err := s.pipeline(ctx, infoCommands...)
	if err != nil {
		return nil, err
	}
	fields := parseInfo(replies...)
	if fields["loading"] == "1" { // INFO would list only the keys that are loaded so far.
		return nil, &client.ServerError{Text: "LOADING the server is loading its data; wait for it, or raise --timeout"}
	}
	if len(fields) > 0 {
		return fields, nil
	}
	if replies, err = s.pipeline(ctx, helloCommands...); err != nil {
		return nil, err
	}
	return parseHello(replies...), nil
}

// checkScanned returns an error if the scans of the databases dbs may have missed keys, because of an
// event that leaves the connection open.
func (s *source) checkScanned(ctx context.Context, dbs map[int]keyspace) error {
	replies, err := s.send(ctx, infoCommands...)
	if err != nil {
		return err
	}
	now := parseInfo(replies...)
	return s.failed(cmp.Or(s.observeMemory(now), now.checkCurrent(), now.checkSameData(s.info, dbs)))
}
