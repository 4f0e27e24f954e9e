package lockrun

import (
	"context"
	"fmt"
	"strconv"
	"strings"

	"kahuna/client"
	"kahuna/internal/base/clock"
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
		hold, err := acquireLocks(ctx, pool, r, log)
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

// acquireLocks is Pool.Acquire. A wait without a limit also outlasts an outage at its start, which Acquire reports so
// that a wrong address does not go unnoticed. Here a message does that.
func acquireLocks(ctx context.Context, pool *client.Pool, r client.LockRequest, log *messageLog) (*client.Hold, error) {
	for reported := false; ; reported = true {
		hold, err := pool.Acquire(ctx, r)
		retries := r.Wait >= client.Forever && isOutage(err)
		if !retries || !clock.Pause(ctx, retryPause) {
			return hold, err
		}
		if !reported {
			log.print(fmt.Sprintf("waiting for the cluster: %v", err))
		}
	}
}

// isOutage reports whether a request has failed because no server could complete it.
func isOutage(err error) bool { return client.Unchanged(err) || client.Uncertain(err) }
