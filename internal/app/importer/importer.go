// Package importer copies the keys of a running Redis server into Kahuna.
//
// It lists the keys with SCAN and reads them with ordinary commands, so it needs no replication
// rights and works with hosted services. Each key replaces the key of the same name, which makes an
// import safe to repeat. Small keys are copied in groups, each key atomically. A large collection is
// copied in pages, so memory use does not depend on its size.
package importer

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"kahuna/client"
	"kahuna/internal/op"
)

// Options configures an import.
type Options struct {
	Source, Target client.Options
	// OneDatabase copies only Source.DB, into Target.DB. Otherwise each database is copied into the
	// one with the same number.
	OneDatabase bool
	// Timeout is how long one request is retried.
	Timeout time.Duration
	// Progress is called often, with the report so far.
	Progress func(*Report)
}

// Report is the result of an import.
type Report struct {
	// Total is the number of keys that the source had at the start, or 0 if it does not say.
	Total int64 `json:"total"`
	// Copied counts the copied keys by type, and Elements the elements of the collections among them.
	Copied   map[string]int64 `json:"copied"`
	Elements int64            `json:"elements"`
	// Skipped holds the keys that were not copied, by reason.
	Skipped map[string]*Keys `json:"skipped"`
	// Unstable are copied collections that changed during every attempt to read them.
	Unstable Keys `json:"unstable"`
	// ClusterNode is set if the source is a node of a Redis Cluster, which has only some of the keys.
	ClusterNode bool `json:"cluster_node"`
}

// Keys is a number of keys, and the name of the first.
type Keys struct {
	Count   int64  `json:"count"`
	Example string `json:"example,omitempty"`
}

func (k *Keys) add(n int64, name string) {
	if k.Count == 0 {
		k.Example = name[:min(len(name), 100)]
	}
	k.Count += n
}

// Counts returns the numbers of keys that were copied and skipped.
func (r *Report) Counts() (copied, skipped int64) {
	for _, n := range r.Copied {
		copied += n
	}
	for _, keys := range r.Skipped {
		skipped += keys.Count
	}
	return copied, skipped
}

func (r *Report) skip(reason string, n int64, name string) {
	if r.Skipped[reason] == nil {
		r.Skipped[reason] = &Keys{}
	}
	r.Skipped[reason].add(n, name)
}

// ErrSameServer is returned if an import would replace the keys that it reads.
var ErrSameServer = errors.New("the source and the target are the same database; check the URL and --addr")

// server is a connection to the source or the target.
type server struct {
	role    string
	client  *client.Client
	timeout time.Duration
}

// unreachableTimeout is how long a request waits for a server that refuses connections.
const unreachableTimeout = 3 * time.Second

// send runs commands that may be repeated, until none fails for a temporary reason. Other error
// replies are returned among the replies.
func (s *server) send(ctx context.Context, commands ...[]string) (replies []client.Reply, err error) {
	ctx, cancel := context.WithTimeout(ctx, s.timeout)
	defer cancel()
	err = s.client.Try(ctx, client.Policy{Repeatable: true, Unreachable: unreachableTimeout}, func(ctx context.Context) (err error) {
		replies, err = s.client.Pipeline(ctx, commands...)
		for i := 0; err == nil && i < len(replies); i++ {
			if e := replies[i].Err(); client.Unchanged(e) || client.Uncertain(e) {
				err = e
			}
		}
		return err
	})
	return replies, s.failed(err)
}

// failed names the server in an error, which may be nil.
func (s *server) failed(err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%s: %w", s.role, err)
}

// do is send for one command, whose error reply is an error.
func (s *server) do(ctx context.Context, args ...string) (client.Reply, error) {
	replies, err := s.send(ctx, args)
	if err != nil {
		return client.Reply{}, err
	}
	return replies[0], s.failed(replies[0].Err())
}

// info returns the fields of INFO, which are none if the user may not run it.
func (s *server) info(ctx context.Context) (map[string]string, error) {
	replies, err := s.send(ctx, []string{"INFO"})
	if err != nil {
		return nil, err
	}
	if strings.HasPrefix(replies[0].Text, "NOAUTH") {
		return nil, s.failed(replies[0].Err())
	}
	fields := map[string]string{}
	for line := range strings.Lines(replies[0].Text) {
		if name, value, ok := strings.Cut(strings.TrimSpace(line), ":"); ok && replies[0].Err() == nil {
			fields[name] = value
		}
	}
	return fields, nil
}

func (o *Options) connect(sourceDB, targetDB int) (source, target *server) {
	s, t := o.Source, o.Target
	s.DB, t.DB = sourceDB, targetDB
	return &server{"source", client.New(s), o.Timeout}, &server{"target", client.New(t), o.Timeout}
}

// Run copies the keys. It returns the report also after an error.
func Run(ctx context.Context, o Options) (*Report, error) {
	r := &Report{Copied: map[string]int64{}, Skipped: map[string]*Keys{}}
	sizes, err := o.survey(ctx, r)
	if err != nil {
		return r, err
	}
	for _, db := range slices.Sorted(maps.Keys(sizes)) {
		into := db
		if o.OneDatabase {
			into = o.Target.DB
		} else if db >= op.Databases {
			r.skip(fmt.Sprintf("database %d does not exist here; import it by itself with --db", db), sizes[db], "")
			continue
		}
		c := &copier{report: r, progress: func() { o.Progress(r) }}
		c.source, c.target = o.connect(db, into)
		err := c.run(ctx)
		c.source.client.Close()
		if c.target.client.Close(); err != nil {
			return r, fmt.Errorf("database %d: %w", db, err)
		}
	}
	return r, nil
}

// survey checks both servers and returns the number of keys in each database to copy.
func (o *Options) survey(ctx context.Context, r *Report) (map[int]int64, error) {
	source, target := o.connect(o.Source.DB, o.Target.DB)
	defer source.client.Close()
	defer target.client.Close()
	from, err := source.info(ctx)
	if err != nil {
		return nil, err
	}
	to, err := target.info(ctx)
	if err != nil {
		return nil, err
	}
	same := func(field string) bool { return from[field] != "" && from[field] == to[field] }
	if (same("run_id") || same("cluster_id") || source.client.Addr() == target.client.Addr()) && o.Source.DB == o.Target.DB {
		return nil, ErrSameServer
	}
	if len(from) == 0 && !o.OneDatabase {
		return nil, errors.New("source: INFO is not allowed, so the databases cannot be listed; name one in the URL, as in redis://HOST/0")
	}
	r.ClusterNode = from["redis_mode"] == "cluster"
	sizes := map[int]int64{}
	if o.OneDatabase {
		sizes[o.Source.DB] = 0
	}
	for name, value := range from {
		var keys int64
		db, err := strconv.Atoi(strings.TrimPrefix(name, "db"))
		if _, noCount := fmt.Sscanf(value, "keys=%d", &keys); err == nil && noCount == nil && (!o.OneDatabase || db == o.Source.DB) {
			sizes[db] = keys
			r.Total += keys
		}
	}
	return sizes, nil
}
