package lockrun

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"time"

	"kahuna/client"
)

// Lock acquires the locks of r for o.TTL, runs the command and releases the locks. Its error is
// either a client error or has an exit code, such as the command's own. outer are the Surrounding holds.
func Lock(ctx context.Context, o Options, r client.LockRequest, outer []Hold) error {
	r.TTL = o.TTL
	return run(ctx, o, func(ctx context.Context, pool *client.Pool, log *messageLog) (*held, error) {
		if !o.Quiet && r.Wait > noticeAfter {
			stop := noticeLongWait(ctx, log, func(ctx context.Context) string { return describeWait(ctx, pool, r.Names) })
			defer stop()
		}
		hold, err := pool.Acquire(ctx, r)
		if err != nil {
			return nil, err
		}
		var tokens, holds []string
		for _, h := range outer {
			holds = append(holds, h.encode())
		}
		for i, token := range hold.Tokens() {
			holds = append(holds, Hold{o.Client.DB, token, r.Names[i]}.encode())
			tokens = append(tokens, strconv.FormatInt(token, 10))
		}
		return &held{renewer: hold, noun: "lock", ttl: o.TTL, release: hold.Unlock, environ: []string{
			"KAHUNA_LOCK_NAME=" + strings.Join(r.Names, " "),
			"KAHUNA_LOCK_TOKEN=" + strings.Join(tokens, " "),
			holdsVariable + "=" + strings.Join(holds, " "),
			"KAHUNA_LOCK_OWNER=" + hold.Owner(),
			fmt.Sprint("KAHUNA_LOCK_TTL_MS=", o.TTL.Milliseconds()),
		}}, nil
	})
}

const (
	// grantTimeout bounds the grant of a lease and its first renewal. Each takes up to 4.5 s on the slowest healthy disks.
	grantTimeout = 10 * time.Second
	// attachTimeout bounds the transaction that writes the keys. It takes up to 25 s there, and may wait for another one.
	attachTimeout = time.Minute
)

// Lease grants a lease for o.TTL, or adopts the one with an ID other than 0. It then attaches keys to
// the lease in one transaction, runs the command and revokes the lease. Its errors are those of Lock.
// With o.Check, the keys exist only while that check succeeds.
func Lease(ctx context.Context, o Options, id int64, keys []Key) error {
	return run(ctx, o, func(ctx context.Context, pool *client.Pool, _ *messageLog) (*held, error) {
		lease, err := grantOrAdopt(ctx, pool, o.TTL, id)
		if err != nil {
			return nil, err
		}
		leased := leasedKeys{pool, lease, keys}
		write := leased.attach
		var checked *registration
		if o.Check.Command != "" {
			write = leased.prepare
			checked = &registration{check: o.Check, run: o.Check.run, update: leased.update}
		}
		if err = setUp(ctx, lease, write); err == nil {
			err = context.Cause(lease.Context())
		}
		if err != nil {
			if id == 0 { // An adopted lease keeps its names for another attempt.
				lease.Revoke(ctx) // after an error it expires
			}
			return nil, err
		}
		return &held{renewer: lease, noun: "lease", ttl: lease.TTL(), release: lease.Revoke, registration: checked, environ: []string{
			fmt.Sprint("KAHUNA_LEASE_ID=", lease.ID()),
			fmt.Sprint("KAHUNA_LEASE_TTL_MS=", lease.TTL().Milliseconds()),
		}}, nil
	})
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
