package lockrun

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"kahuna/client"
)

const (
	// grantTimeout bounds the grant of a lease and its first renewal. Each takes up to 4.5 s on the slowest healthy disks.
	grantTimeout = 10 * time.Second
	// attachTimeout bounds the transaction that writes the keys. It takes up to 25 s there, and may wait for another one.
	attachTimeout = time.Minute
	// reachTimeout is how long a command that can run without a lease waits for a server to respond. That needs no disk.
	reachTimeout = 3 * time.Second
	// repairIntervalMax bounds registration.repairInterval for long leases.
	repairIntervalMax = 10 * time.Second
)

// Lease grants a lease for o.TTL, or adopts the one with an ID other than 0. It then attaches keys to
// the lease in one transaction, runs the command and revokes the lease. Its errors are those of Lock.
// With o.Check, the keys exist only while that check succeeds.
func Lease(ctx context.Context, o Options, id int64, keys []Key) error {
	// The command must not take the lease of a surrounding process for that of these keys.
	o.Environ = slices.DeleteFunc(slices.Clone(o.Environ), func(entry string) bool { return strings.HasPrefix(entry, "KAHUNA_LEASE_ID=") })
	return run(ctx, o, func(ctx context.Context, pool *client.Pool, log *messageLog) (*held, error) {
		if o.OnLost == Register {
			return register(ctx, o, pool, keys, log)
		}
		leased, err := firstLease(ctx, o, pool, id, keys)
		if err != nil {
			return nil, err
		}
		h := &held{renewer: leased, noun: "lease", ttl: leased.TTL(), release: leased.Revoke,
			environ: []string{fmt.Sprint("KAHUNA_LEASE_ID=", leased.ID()), ttlVariable(leased.TTL())}}
		if len(keys) > 0 {
			h.registration = newRegistration(o, leased.TTL())
			h.registration.keys = leased
		}
		return h, nil
	})
}

// register is the acquirer for OnLost Register. Only a refusal keeps the command from starting.
//
// The command gets no lease ID. It would not learn that the lease has ended, and a lock on that lease with it.
func register(ctx context.Context, o Options, pool *client.Pool, keys []Key, log *messageLog) (*held, error) {
	r := newRegistration(o, o.TTL)
	r.grant = func(ctx context.Context) (keySet, error) {
		lease, err := grantOrAdopt(ctx, pool, o.TTL, 0)
		return leasedKeys{lease, pool, keys}, err
	}
	var leased leasedKeys
	err := reach(ctx, pool)
	if !isOutage(err) { // The user may lack the permission for PING.
		leased, err = firstLease(ctx, o, pool, 0, keys)
	}
	switch {
	case err == nil:
		r.keys = leased
	case ctx.Err() == nil && isTransient(err):
		log.print(fmt.Sprintf("starting the command, which will be registered when the cluster is available: %v", err))
	default:
		return nil, err
	}
	return &held{renewer: unexpiring{context.Background()}, noun: "lease", ttl: o.TTL, release: r.release, registration: r,
		environ: []string{ttlVariable(o.TTL)}}, nil
}

// isTransient reports whether an outage can have caused an error of firstLease.
func isTransient(err error) bool {
	interrupted := errors.Is(err, context.Canceled) || errors.Is(err, context.DeadlineExceeded) // by a timeout or the lease's end
	return isOutage(err) || errors.Is(err, client.ErrLost) || interrupted
}

func reach(ctx context.Context, pool *client.Pool) error {
	ctx, cancel := context.WithTimeout(ctx, reachTimeout)
	defer cancel()
	_, err := pool.Do(ctx, "PING")
	return err
}

func newRegistration(o Options, ttl time.Duration) *registration {
	return &registration{check: o.Check, run: o.Check.run, drain: o.Drain, repairInterval: min(ttl/3, repairIntervalMax)}
}

func ttlVariable(ttl time.Duration) string {
	return fmt.Sprint("KAHUNA_LEASE_TTL_MS=", ttl.Milliseconds())
}

// firstLease grants or adopts a lease, and writes its keys unless they depend on a check. After an error there is no new lease.
func firstLease(ctx context.Context, o Options, pool *client.Pool, id int64, keys []Key) (leasedKeys, error) {
	lease, err := grantOrAdopt(ctx, pool, o.TTL, id)
	if err != nil {
		return leasedKeys{}, err
	}
	leased := leasedKeys{lease, pool, keys}
	write := leased.attach
	if o.Check.Command != "" {
		write = leased.prepare
	}
	err = setUp(ctx, lease, write)
	if err == nil {
		err = context.Cause(lease.Context())
	}
	if err != nil && id == 0 { // An adopted lease keeps its names for another attempt.
		lease.Revoke(ctx) // after an error it expires
	}
	return leased, err
}

func grantOrAdopt(ctx context.Context, pool *client.Pool, ttl time.Duration, id int64) (*client.Lease, error) {
	ctx, cancel := context.WithTimeout(ctx, grantTimeout)
	defer cancel()
	if id == 0 {
		return pool.Grant(ctx, ttl)
	}
	lease, err := pool.Adopt(ctx, id)
	if err != nil {
		return nil, fmt.Errorf("cannot adopt lease %d: %w", id, err)
	}
	return lease, nil
}

// setUp runs the first write of the keys of a lease within attachTimeout.
func setUp(ctx context.Context, lease *client.Lease, write func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, attachTimeout)
	defer cancel()
	defer context.AfterFunc(lease.Context(), cancel)() // An outage ends the lease before the timeout.
	return write(ctx)
}
