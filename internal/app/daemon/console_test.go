package daemon

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"testing"
	"time"

	"kahuna/internal/cluster/clustertest"
	"kahuna/internal/cluster/gc"
	"kahuna/internal/op"
)

// page fetches a page of node i's console. It returns an error unless the page has the status and
// contains each text, or does not if the text begins with "!".
func (s *simulated) page(i int, path string, status int, texts ...string) error {
	request := httptest.NewRequestWithContext(s.t.Context(), http.MethodGet, "http://localhost/ui/"+path, nil)
	request.RemoteAddr = "127.0.0.1:1"
	response := httptest.NewRecorder()
	s.servers[i].console.ServeHTTP(response, request)
	body := response.Body.String()
	if response.Code != status {
		return fmt.Errorf("node %d: %s has status %d, want %d:\n%s", i, path, response.Code, status, body)
	}
	for _, text := range texts {
		if text, absent := strings.CutPrefix(text, "!"); strings.Contains(body, text) == absent {
			return fmt.Errorf("node %d: %s: want %q to be absent: %v:\n%s", i, path, text, absent, body)
		}
	}
	return nil
}

func (s *simulated) expectPage(i int, path string, status int, texts ...string) {
	s.t.Helper()
	if err := s.page(i, path, status, texts...); err != nil {
		s.t.Error(err)
	}
}

// A page of locks or keys is either complete or an error, whichever nodes its partitions are on.
func TestConsolePagesThroughFaults(t *testing.T) {
	simulate(t, configWith(t, "partitions", "4"), 3, func(s *simulated) {
		c := s.dial(0)
		lease := c.do("LEASE GRANT 3600000").Text
		var names []string
		for i := range 12 {
			name := fmt.Sprint("job", i)
			c.do("SET "+name+" old", "KSET "+name+" new LEASE "+lease, "LOCK "+name+" first 60000", "UNLOCK "+name+" first",
				"LOCK "+name+" second 0 LEASE "+lease)
			names = append(names, ">"+name+"<")
		}
		c.Close()
		link := "lease?id=" + lease
		pages := map[string][]string{
			"keys": append(names[:12:12], link), "keys?q=job": names, "keys/changes?since=0": names, "locks": names, "locks/" + link: names,
			"locks/leases?q=job7": {link, ">job7<"},
		}
		for i := range names {
			pages[fmt.Sprint("keys/key?name=job", i)] = []string{`"removed">old`, `"added">new`, link}
			pages[fmt.Sprint("locks/lock?name=job", i)] = []string{">first<", ">second<", link}
		}
		// A page may be unavailable during an election, but must never succeed with a part of the data.
		awaitPages := func(nodes ...int) {
			for _, i := range nodes {
				for path, texts := range pages {
					s.Wait(func() error {
						err := s.page(i, path, http.StatusOK, texts...)
						if err != nil && !strings.Contains(err.Error(), "The cluster cannot serve this now") {
							t.Fatal(err)
						}
						return err
					})
				}
			}
		}
		awaitPages(0, 1, 2)

		s.Net.CutBoth(clustertest.Address(0), clustertest.Address(1))
		awaitPages(0, 1, 2)
		s.Net.Heal()

		leader := s.AwaitLeader(1)
		s.Net.Isolate(clustertest.Address(leader))
		awaitPages((leader+1)%3, (leader+2)%3)
		for path := range pages {
			s.expectPage(leader, path, http.StatusServiceUnavailable, `!class="empty"`)
		}
		s.expectPage(leader, "", http.StatusOK, `class="verdict unavailable"`)
		s.Net.Heal()
		awaitPages(leader)
	})
}

func TestConsolePagesOfCollectedHistory(t *testing.T) {
	retention := strconv.FormatInt(gc.MinRetention.Milliseconds(), 10)
	simulate(t, configWith(t, "history-retention-ms", retention), 1, func(s *simulated) {
		c := s.dial(0)
		defer c.Close()
		c.do("SET k first", "SET k second", "LOCK job earlier 60000", "UNLOCK job earlier")
		// The elements of this hash are in pages, which must stay readable after its write is collected.
		for i := range 40 {
			c.do(fmt.Sprint("HSET h f", i, " ", strings.Repeat("x", 500)))
		}
		then := c.do("TIMESTAMP").Text
		s.expectPage(0, "keys/key?name=k", http.StatusOK, "Revision 1", "!at or before")
		time.Sleep(time.Minute)
		c.do("EXPIRE k 86400", "EXPIRE h 86400")
		time.Sleep(2 * gc.MinRetention)
		s.Wait(func() error { return s.page(0, "keys?asof="+then, http.StatusGone) })

		s.expectPage(0, "keys/key?name=h", http.StatusOK, `"added">f39: x`)
		s.expectPage(0, "keys/key?name=k", http.StatusOK, "second", "at or before", "!View as of this revision")
		c.do("SET k third")
		written := op.Timestamp(c.do("KGET k META").Field("timestamp").Int)
		date := time.UnixMilli(written.UnixMilli()).UTC().Format(time.DateTime)
		s.expectPage(0, "keys/key?name=k", http.StatusOK, `"muted">`+date, "at or before", "View as of this revision")
		s.expectPage(0, "locks/lock?name=job", http.StatusOK, "within the retained history", "!>earlier<")
		for _, path := range []string{"keys?asof=", "keys/key?name=k&asof=", "locks/lock?name=job&asof=", "keys/changes?since="} {
			s.expectPage(0, path+then, http.StatusGone, "The history of that time was collected", `!class="empty"`)
		}
	})
}
