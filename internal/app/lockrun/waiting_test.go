package lockrun

import (
	"context"
	"fmt"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"kahuna/client"
	"kahuna/internal/op"
)

func TestOnlyALongWaitIsNoticed(t *testing.T) {
	for wait, want := range map[time.Duration]string{29 * time.Second: "", 31 * time.Second: "kahuna: held\n", time.Hour: "kahuna: held\n"} {
		synctest.Test(t, func(t *testing.T) {
			var out strings.Builder
			log := newMessageLog(&out)
			stop := noticeLongWait(t.Context(), log, func(context.Context) string { return "held" })
			time.Sleep(wait)
			stop()
			log.close()
			if out.String() != want {
				t.Errorf("after %v, got %q", wait, &out)
			}
		})
	}
}

func TestDescribeWait(t *testing.T) {
	at := func(ago time.Duration) op.Timestamp {
		ts, _ := op.AbsoluteTime(time.Now().Add(-ago).UnixMilli())
		return ts
	}
	holder := func(owner string, ago time.Duration) string {
		return fmt.Sprintf("\r\n*4\r\n+owner\r\n+%s\r\n+token\r\n:%d", owner, at(ago))
	}
	const denied = "-NOPERM no"
	info := "*2\r\n+holders\r\n*2" + holder("new", time.Minute) + holder("old", 2*time.Hour)
	for _, c := range []struct{ info, now, want string }{
		{info, fmt.Sprint(":", int64(at(-time.Hour-time.Second))), `waiting for a, which "old" has held for 3h (the longest of 2 holders)`},
		{info, denied, `waiting for a, which "old" has held for 2h (the longest of 2 holders)`},
		{denied, denied, "waiting for a, b; kahuna locks shows the holders"},
	} {
		s := &keyServer{replies: map[string]string{"LOCKINFO": c.info, "TIMESTAMP": c.now}}
		pool := client.NewPool(client.Options{Addrs: []string{"node:1"}, NoRouting: true, Dial: func(context.Context, string, string) (net.Conn, error) {
			near, far := net.Pipe()
			go s.serve(far)
			return near, nil
		}})
		if got := describeWait(t.Context(), pool, []string{"a", "b"}); got != c.want {
			t.Errorf("got %s, want %s", got, c.want)
		}
		pool.Close()
	}
}
