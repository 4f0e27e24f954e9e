package membership_test

import (
	"context"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rs/zerolog"

	"kahuna/internal/base/testutil/disktest"
	"kahuna/internal/base/testutil/logtest"
	"kahuna/internal/cluster/clustertest"
	"kahuna/internal/cluster/node"
	"kahuna/internal/net/transport"
	"kahuna/raftgroup"
)

// withForeign is a network in which one address can belong to another cluster.
type withForeign struct {
	raftgroup.Network
	addr *atomic.Value
}

func (n withForeign) Call(ctx context.Context, addr string, request []byte) ([]byte, error) {
	if addr == n.addr.Load() {
		return nil, transport.ErrRefused{Reason: "the nodes belong to different clusters; as release 1.1.0 says it"}
	}
	return n.Network.Call(ctx, addr, request)
}

func TestForeignClusterIsNoticed(t *testing.T) {
	dir := disktest.Dir(t)
	synctest.Test(t, func(t *testing.T) {
		var foreign atomic.Value
		var log logtest.Buffer
		c := clustertest.New(t, dir, 3, 1, 1)
		defer c.Close()
		c.Tune = func(i int, cfg *node.Config) {
			if i == 1 {
				cfg.Join = append(cfg.Join, "listed:1")
				cfg.Network, cfg.Logger = withForeign{cfg.Network, &foreign}, zerolog.New(&log).Level(zerolog.ErrorLevel)
			}
		}
		c.OpenAll()
		m := c.Nodes[1].Membership()
		var watching sync.WaitGroup
		defer watching.Wait()
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		watching.Go(func() { m.WatchForeign(ctx) })

		// The last address is that of a member, which is not in the join list.
		for _, want := range [][]string{nil, {"listed:1"}, nil, {clustertest.Address(2)}} {
			log.Reset()
			foreign.Store(strings.Join(want, ""))
			time.Sleep(20 * time.Second)
			if got := m.Foreign(); !slices.Equal(got, want) || strings.Count(log.String(), "another cluster") != len(want) {
				t.Errorf("found %v, want %v; the log has:\n%s", got, want, log.String())
			}
		}
	})
}
