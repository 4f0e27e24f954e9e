package daemon

import (
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"kahuna/internal/base/testutil/disktest"
	"kahuna/internal/cluster/clustertest"
	"kahuna/internal/cluster/node"
)

// restartAloneAfterPowerFailure starts node i again, without a majority, on what its disk holds at this moment.
func (s *simulated) restartAloneAfterPowerFailure(i int) {
	synctest.Wait()
	dir := filepath.Join(disktest.Dir(s.t), "data")
	if err := os.CopyFS(dir, os.DirFS(s.servers[i].cfg.DataDir)); err != nil {
		s.t.Fatal(err)
	}
	s.stop(i)
	s.Net.Isolate(clustertest.Address(i))
	s.tune = func(_ int, c *node.Config) { c.DataDir, c.BootID = dir, "the next boot" }
	s.start(i)
	time.Sleep(2 * catchUpWaitMax)
}

func TestChangesOfUsersSurviveAPowerFailure(t *testing.T) {
	simulate(t, configWith(t), 3, func(s *simulated) {
		admin := s.keep(0, "ACL SETUSER former on >pw +@all", "ACL SETUSER ops on >leaked +@all")
		if err := s.Nodes[2].Store().Checkpoint(nil); err != nil {
			s.t.Fatal(err)
		}
		admin.do("CONFIG SET requirepass secret", "ACL SETUSER ops resetpass >current", "ACL DELUSER former")
		s.restartAloneAfterPowerFailure(2)
		s.expect(2, "WRONGPASS", "AUTH former pw")
		s.expect(2, "WRONGPASS", "AUTH ops leaked")
		s.expect(2, "OK", "AUTH ops current")
		s.expect(2, "NOAUTH", "PING")
	})
}

func TestNodeRemembersAConfiguredPasswordAfterAPowerFailure(t *testing.T) {
	simulate(t, configWith(t), 3, func(s *simulated) {
		s.servers[2].settings.Configure(declaredValues(configWith(s.t, "requirepass", "secret")))
		time.Sleep(5 * time.Second)
		s.restartAloneAfterPowerFailure(2) // The setting is lost.
		if err := s.servers[2].handler.Load().Auth().CheckPassword(); err == nil {
			s.t.Error("the node admits clients without a password")
		}
	})
}
