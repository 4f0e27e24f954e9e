// Package importer copies the keys of a running Redis server or Redis Cluster into Kahuna.
//
// It lists the keys with SCAN and reads them with ordinary commands, so it needs no replication
// rights and works with hosted services. Each key replaces the key of the same name, which makes an
// import safe to repeat. Small keys are copied in batches, each key atomically. A large collection is
// copied in pages, so memory use does not depend on its size. The replies in flight are limited by their
// real sizes, because the source counts them against maxmemory; see reader and copier.measure.
//
// A scan returns every key only if one process holds the keys from its start to its end. The import
// therefore starts again when a server restarts, fails over or is flushed, or when a slot of a cluster
// changes its master.
package importer

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"kahuna/client"
	"kahuna/internal/base/clock"
	"kahuna/internal/op"
)

const (
	// passesMax is how often an import starts, and passPause is the time between two starts.
	passesMax = 5
	passPause = time.Second
)

// Options configures an import.
type Options struct {
	Source, Target client.Options
	// OneDatabase copies only Source.DB, into Target.DB. Otherwise each database is copied into the
	// one with the same number.
	OneDatabase bool
	// OneShard copies only the keys of the given master of a cluster.
	OneShard bool
	// AllowEvictions continues the import if the source evicts keys or has no free memory.
	AllowEvictions bool
	// AllowSkipped makes an import succeed although it has the losses of Report.Lost.
	AllowSkipped bool
	// Timeout is how long one request is retried.
	Timeout time.Duration
	// Progress is called often, with the report so far.
	Progress func(*Report)
	// Restarting is called with the reason before the import starts again.
	Restarting func(error)
}

var (
	// ErrSameServer is returned if an import would replace the keys that it reads.
	ErrSameServer = errors.New("the source and the target are the same database; check the URL and --addr")
	// ErrKahunaSource is returned if the source is a Kahuna server.
	ErrKahunaSource = errors.New("the source is a Kahuna server, and this command would omit its sequences and make its leased keys permanent; " +
		"copy each database with: kahuna kv export --addr SOURCE | kahuna kv import --addr TARGET -")
	// ErrIncomplete is returned if an import has reached its end without an exact copy of some
	// keys. The report has the reasons.
	ErrIncomplete = errors.New("the import is incomplete")
	// errSourceChanged means that the scans so far may have missed keys.
	errSourceChanged = errors.New("the source has changed")
)

// Run copies the keys. It returns the report of its last pass, also after an error.
func Run(ctx context.Context, o Options) (*Report, error) {
	var before keyspace
	evicted := &evictions{allowed: o.AllowEvictions, last: map[string]int64{}}
	for number := 1; ; number++ {
		p := &pass{o: o, report: newReport(), before: before, evictions: evicted}
		err := p.run(ctx)
		p.report.warn(warningEvicted, evicted.total, "")
		switch {
		case err == nil && p.report.Failed > 0:
			return p.report, fmt.Errorf("%w: %d keys are missing or inexact; remove the causes in the report and run it again", ErrIncomplete, p.report.Failed)
		case err == nil && p.report.Lost() > 0 && !o.AllowSkipped:
			return p.report, fmt.Errorf("%w: %d keys are missing or inexact; remove the causes in the report and run it again, "+
				"or accept that with --allow-skipped", ErrIncomplete, p.report.Lost())
		case !errors.Is(err, errSourceChanged):
			return p.report, err
		case number == passesMax:
			return p.report, fmt.Errorf("giving up after %d attempts: %w", passesMax, err)
		}
		o.Restarting(err)
		if !clock.Pause(ctx, passPause) {
			return p.report, ctx.Err()
		}
		before = p.before
	}
}

// pass is one attempt to copy all keys.
type pass struct {
	o      Options
	report *Report
	// before is the size of the source in the first pass that counted it.
	before keyspace
	// shards are the servers to scan: the source, or the masters of its cluster.
	shards    []*source
	evictions *evictions
}

func (p *pass) run(ctx context.Context) error {
	seed := p.newSource("source", p.o.Source)
	defer seed.close()
	if err := p.checkServers(ctx, seed); err != nil {
		return err
	}
	if seed.info.mode() != modeCluster {
		p.shards = []*source{seed}
		return p.copyShards(ctx)
	}
	if p.o.OneShard {
		return p.copyOneShard(ctx, seed)
	}
	return p.copyCluster(ctx, seed)
}

// checkServers connects to the source and the target, and checks that they suit the options.
func (p *pass) checkServers(ctx context.Context, seed *source) error {
	if _, err := seed.send(ctx); err != nil {
		return err
	}
	if seed.info.isKahuna() {
		return ErrKahunaSource
	}
	target := newTarget(p.o.Target, p.o.Target.DB, p.o.Timeout)
	defer target.Close()
	replies, err := target.send(ctx, []string{"INFO"})
	if err != nil {
		return err
	}
	to := parseInfo(replies...) // It is empty if the user may not run INFO.
	sameProcess := to["run_id"] != "" && to["run_id"] == seed.info["run_id"]
	sameServer := sameProcess || seed.client.Addr() == target.Client.Addr()
	if sameServer && p.o.Source.DB == p.o.Target.DB {
		return ErrSameServer
	}
	if seed.info.denied() && !p.o.OneDatabase {
		return errors.New("source: INFO is not allowed, so the databases cannot be listed; name one in the URL, as in redis://HOST/0")
	}
	return nil
}

// databases returns the databases of a shard that are copied.
func (p *pass) databases(s *source) map[int]keyspace {
	all := s.info.databases()
	named := map[int]keyspace{p.o.Source.DB: all[p.o.Source.DB]} // A proxy may list none.
	if !p.o.OneDatabase {
		maps.Copy(named, all)
	}
	return named
}

// survey checks that the shards have their data, and reports what INFO shows about it.
func (p *pass) survey() error {
	var now keyspace
	libraries := int64(0)
	for _, s := range p.shards {
		if err := s.info.checkCurrent(); err != nil {
			return s.failed(err)
		}
		if err := s.info.checkRoom(); err != nil && !p.o.AllowEvictions {
			return s.failed(err)
		}
		for _, db := range p.databases(s) {
			now.add(db)
		}
		libraries = max(libraries, s.info.number("number_of_libraries"))
	}
	// A source without persistence comes back empty, and a scan of it would succeed.
	if now.persistent < p.before.persistent || now.keys == 0 && p.before.keys > 0 {
		return fmt.Errorf("the source has %d keys, but had %d when the import began; check that it has not lost data", now.keys, p.before.keys)
	}
	if p.before.keys == 0 {
		p.before = now
	}
	p.report.Total = now.keys
	p.report.warn(warningFieldExpiry, now.withFieldExpiry, "")
	p.report.warn(warningFunctions, libraries, "")
	return nil
}

// copyShards copies the databases of all shards, which are connected.
func (p *pass) copyShards(ctx context.Context) error {
	if err := p.survey(); err != nil {
		return err
	}
	for _, s := range p.shards {
		databases := p.databases(s)
		for _, db := range slices.Sorted(maps.Keys(databases)) {
			if err := p.copyDatabase(ctx, s, db, databases[db].keys); err != nil {
				return fmt.Errorf("database %d: %w", db, err)
			}
		}
		if err := s.checkScanned(ctx, databases); err != nil {
			return err
		}
	}
	return nil
}

func (p *pass) copyDatabase(ctx context.Context, s *source, db int, keys int64) error {
	into := db
	if p.o.OneDatabase {
		into = p.o.Target.DB
	} else if db >= op.Databases {
		p.report.fail(fmt.Sprintf("database %d does not exist here; import it by itself with --db", db), keys, "")
		return nil
	}
	s.use(db)
	c := &copier{source: s, target: newTarget(p.o.Target, into, p.o.Timeout), report: p.report}
	c.progress = func() { p.o.Progress(p.report) }
	defer c.target.Close()
	if s.info.countsEvictions() {
		return c.run(ctx)
	}
	// Only the number of keys can show an eviction. It is 0 if DBSIZE is denied.
	before, err := s.send(ctx, []string{"DBSIZE"})
	if err != nil {
		return err
	}
	if err := c.run(ctx); err != nil {
		return err
	}
	after, err := s.send(ctx, []string{"DBSIZE"})
	if err != nil {
		return err
	}
	p.report.warn(warningShrunk, max(before[0].Int-after[0].Int, 0), "")
	return nil
}
