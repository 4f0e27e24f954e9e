package lockrun

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"kahuna/client"
	"kahuna/internal/base/clock"
	"kahuna/internal/base/text"
	"kahuna/internal/op"
)

// noticeAfter is how long Lock waits before it names the holder.
const noticeAfter = 30 * time.Second

// HeldMilli returns for how long a hold has lasted. Its token is the timestamp of its grant. now is a timestamp, or 0
// if the user may not request one. The local clock then stands in for cluster time.
func HeldMilli(token int64, now op.Timestamp) int64 {
	nowMilli := time.Now().UnixMilli()
	if now != 0 {
		nowMilli = now.UnixMilli()
	}
	return max(0, nowMilli-op.Timestamp(token).UnixMilli())
}

// noticeLongWait prints a message after noticeAfter, unless the returned function was called before.
func noticeLongWait(ctx context.Context, log *messageLog, message func(context.Context) string) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	done := make(chan struct{})
	go func() {
		defer close(done)
		if !clock.Pause(ctx, noticeAfter) {
			return
		}
		if m := message(ctx); ctx.Err() == nil {
			log.print(m)
		}
	}()
	return func() {
		cancel()
		<-done
	}
}

// describeWait names the oldest hold of the first lock that is held.
func describeWait(ctx context.Context, pool *client.Pool, names []string) string {
	for _, name := range names {
		holders, _ := pool.Holders(ctx, name) // The user may lack the permission.
		if len(holders) == 0 {
			continue
		}
		oldest := slices.MinFunc(holders, func(a, b client.Holder) int { return cmp.Compare(a.Token, b.Token) })
		now, _ := pool.Timestamp(ctx)
		message := fmt.Sprintf("waiting for %s, which %q has held for %s", name, oldest.Owner, text.Millis(HeldMilli(oldest.Token, op.Timestamp(now))))
		if len(holders) > 1 {
			message += fmt.Sprintf(" (the longest of %d holders)", len(holders))
		}
		return message
	}
	return "waiting for " + text.List(names) + "; kahuna locks shows the holders"
}
