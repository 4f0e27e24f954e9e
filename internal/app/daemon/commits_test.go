package daemon

import (
	"encoding/json"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"

	"kahuna/internal/cluster/status/health"
)

// Another node shows the contention to the users who may read the keys, as text. The metrics show no key.
func TestStatusShowsContention(t *testing.T) {
	simulate(t, configWith(t, "partitions", "2"), 2, func(s *simulated) {
		var clients sync.WaitGroup
		for range 8 {
			c := s.dial(0)
			clients.Go(func() {
				defer c.Close()
				for range 10 {
					c.do(`EVAL "redis.call('incr', KEYS[1]) return redis.call('incr', KEYS[2])" 2 <i>{a} secret{b}`)
				}
			})
		}
		clients.Wait()
		s.expect(1, "OK", "ACL SETUSER viewer on nopass +cluster|status %R~<* %W~*")
		for login, want := range map[string]int{"PING": 2, "AUTH viewer any": 1} {
			reply := s.reply(1, login, "CLUSTER STATUS")
			var r health.Report
			if err := json.Unmarshal([]byte(reply), &r); err != nil {
				t.Fatal(reply, err)
			}
			if r.Commits != (health.Commits{Total: 80, Crossing: 80}) || len(r.ContendedKeys) != want || strings.Contains(reply, "secret") != (want == 2) {
				t.Errorf("after %s, the commits are %+v and the keys %+v", login, r.Commits, r.ContendedKeys)
			}
		}
		request, response := httptest.NewRequest("GET", "http://localhost/ui/", nil), httptest.NewRecorder()
		request.RemoteAddr = "127.0.0.1:1"
		s.servers[1].Console().ServeHTTP(response, request)
		if page := response.Body.String(); !strings.Contains(page, "100.0%") || !strings.Contains(page, "&lt;i&gt;{a}") || strings.Contains(page, "<i>{a}") {
			t.Errorf("the overview is:\n%s", page)
		}
	})
}
