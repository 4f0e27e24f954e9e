package daemon

import (
	"context"
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"kahuna/commands"
	"kahuna/commands/command"
	"kahuna/internal/cluster/status/health"
	"kahuna/internal/redis/resp"
)

const tooManyClients = "ERR max number of clients reached"

// keep connects to node i and runs commands, which must succeed. The connection stays open until it is closed or the node stops.
func (s *simulated) keep(i int, lines ...string) *pipeClient {
	s.t.Helper()
	c := s.dial(i)
	c.do(lines...)
	return c
}

// awaitRefusal reads until the server has closed the connection, and expects the error of clients-max.
func (c *pipeClient) awaitRefusal() {
	c.t.Helper()
	if rest, _ := io.ReadAll(c.in); string(rest) != "-"+tooManyClients+"\r\n" {
		c.t.Errorf("the connection ended with %q", rest)
	}
}

func TestLimitOnAUsersConnections(t *testing.T) {
	simulate(t, configWith(t), 3, func(s *simulated) {
		admin := s.keep(0, "ACL SETUSER app on >pw +@all ~*")
		rules := plain(admin.do("ACL LIST")) + plain(admin.do("ACL GETUSER app"))
		admin.want("clients 0", "ACL GETLIMIT app")
		admin.want("clients 2", "ACL SETLIMIT app CLIENTS 2", "ACL SETUSER app on", "ACL GETLIMIT app")
		if now := plain(admin.do("ACL LIST")) + plain(admin.do("ACL GETUSER app")); now != rules {
			t.Errorf("the limit has changed %q to %q", rules, now)
		}
		s.expect(0, "User 'nobody' not found", "ACL SETLIMIT nobody CLIENTS 1")
		s.expect(0, "from 0 to", "ACL SETLIMIT app CLIENTS -1")
		s.expect(0, "unknown limit 'BYTES'", "ACL SETLIMIT app BYTES 1")

		first := s.keep(1, "AUTH app pw", "AUTH app pw")
		s.keep(1, "HELLO 3 AUTH app pw")
		third := s.dial(1)
		replies := third.try("AUTH app pw", "SET leaked 1")
		if !strings.HasPrefix(replies[0].Err(), tooManyClients+" for user 'app' (limit 2") || replies[1].Err() == "" {
			t.Errorf("the third connection got %q and %q", plain(replies[0]), plain(replies[1]))
		}
		admin.want(0, "EXISTS leaked")
		s.expect(2, "OK", "AUTH app pw")
		s.expect(1, "user_app:connections=2,max_connections=2,rejected_connections=1,commands=1,", "INFO users")
		first.do("RESET")
		s.keep(1, "AUTH app pw")

		// A new user of the same name has no limit.
		admin.want("clients 0", "ACL DELUSER app", "ACL SETUSER app on >pw +@all", "ACL GETLIMIT app")

		// A connection above the default user's limit can still become another user.
		admin.do("ACL SETLIMIT default CLIENTS 1")
		s.expect(0, tooManyClients+" for user 'default'", "GET k")
		s.expect(0, "PONG", "AUTH app pw", "PING")
	})
}

func TestStatusShowsANodeThatRefusesClients(t *testing.T) {
	simulate(t, configWith(t, "clients-max", "1"), 3, func(s *simulated) {
		s.keep(1, "PING")
		s.expectStatus(0, health.Healthy, "")
		s.expect(1, tooManyClients, "GET k")
		s.expectStatus(0, health.Degraded, "n1 has refused new clients at clients-max")
		time.Sleep(time.Minute)
		s.expectStatus(0, health.Healthy, "")
		if !strings.Contains(s.log.String(), "n1 has refused new clients") {
			t.Errorf("the verdict was not logged: %s", s.log.String())
		}
	})
}

func TestStatusWarnsOfTooLittleRoomForClients(t *testing.T) {
	simulate(t, configWith(t, "clients-max", "3"), 3, func(s *simulated) {
		var admins []*pipeClient
		for i := range 6 {
			admins = append(admins, s.keep(i%3, "PING"))
		}
		s.expectStatus(0, health.Healthy, "")
		s.keep(1, "PING")
		s.expectStatus(0, health.Healthy, "if n1 fails, the other nodes have room for 2 of its 3 client connections; raise clients-max")
		for _, admin := range admins {
			admin.want("OK", "CONFIG SET clients-max 4")
		}
		s.expectStatus(0, health.Healthy, "")
	})
}

func TestAdministratorsGetInAtClientsMax(t *testing.T) {
	simulate(t, configWith(t, "clients-max", "3"), 1, func(s *simulated) {
		own := s.keep(0, "ACL SETUSER app on >pw +@all -@admin ~*", "ACL SETUSER watcher on >pw +cluster|status")
		s.keep(0, "AUTH app pw")
		s.keep(0, "AUTH app pw")

		// Without a password every client is an administrator, but can do nothing else.
		s.expect(0, tooManyClients, "PING")
		s.expect(0, tooManyClients, "SET k v")
		s.expect(0, `"verdict"`, "CLUSTER STATUS")
		own.do("CONFIG SET requirepass secret")
		s.expect(0, tooManyClients, "CLIENT LIST")
		s.expect(0, tooManyClients, "AUTH app pw")
		s.expect(0, tooManyClients, "AUTH secret", "GET k")
		s.expect(0, `"verdict"`, "AUTH watcher pw", "CLUSTER STATUS")
		s.dial(0).awaitRefusal()

		// Newcomers displace each other and idle logins, but not an administrator at work.
		admin, idle := s.keep(0, "AUTH secret", "PING", "CLIENT LIST"), s.keep(0, "AUTH secret")
		time.Sleep(time.Minute)
		began := time.Now()
		for range reservedClients - 1 {
			defer s.dial(0).Close()
		}
		idle.awaitRefusal()
		if time.Since(began) > 0 {
			t.Error("the idle login was not displaced at once")
		}
		admin.want(2, "CLIENT KILL USER app")
		synctest.Wait()
		admin.want("OK", "SET k v")
	})
}

func TestCertificateSelectsTheUser(t *testing.T) {
	simulate(t, configWith(t, "requirepass", "secret"), 1, func(s *simulated) {
		admin := s.keep(0, "AUTH secret", "ACL SETUSER ann on +@all", "ACL SETUSER bob off +@all", "ACL SETLIMIT ann CLIENTS 1")
		for i, c := range []struct{ name, want string }{
			{"ann", "$3\r\nann"}, {"ann", "-" + tooManyClients}, {"bob", "-NOAUTH"}, {"nobody", "-NOAUTH"},
		} {
			session := s.servers[0].handler.Load().Open(command.Conn{ID: int64(1000 + i), CertificateUsers: []string{c.name}})
			defer session.Close()
			var w resp.Writer
			session.Serve(context.Background(), []commands.Request{{Args: [][]byte{[]byte("ACL"), []byte("WHOAMI")}}}, &w)
			if !strings.HasPrefix(string(w.Bytes()), c.want) {
				t.Errorf("%s: got %q", c.name, w.Bytes())
			}
		}
		if log := plain(admin.do("ACL LOG 1")); !strings.Contains(log, "reason tls-cert") || !strings.Contains(log, "username nobody") {
			t.Errorf("the log has %q", log)
		}
	})
}
