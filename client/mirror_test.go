package client

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"maps"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// mirroredServer has keys with a history. A change is "key=value", "key" for a deletion, or "key=?" if the feed omits its value.
type mirroredServer struct {
	mu       sync.Mutex
	now      int
	commits  map[int][]string
	oldest   int    // the safe point
	refusal  string // if not empty, the reply to each request that needs a majority
	withheld bool   // watches get no pages
	listings int
}

func (s *mirroredServer) with(change func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	change()
}

func (s *mirroredServer) commit(changes ...string) {
	s.with(func() {
		s.now++
		s.commits[s.now] = changes
	})
}

func array(elements ...string) string {
	return strings.Join(append([]string{fmt.Sprint("*", len(elements))}, elements...), "\r\n")
}

func bulk(text string) string { return fmt.Sprintf("$%d\r\n%s", len(text), text) }

func (s *mirroredServer) changesAfter(since int) (entries []string) {
	for at := since + 1; at <= s.now; at++ {
		for _, change := range s.commits[at] {
			key, value, written := strings.Cut(change, "=")
			entry := []string{fmt.Sprint(":", at), bulk(key), ":1", bulk(value)}
			if !written {
				entry[3] = "$-1"
			} else if value == "?" {
				entry = entry[:3]
			}
			entries = append(entries, array(entry...))
		}
	}
	return entries
}

func (s *mirroredServer) listing(asOf int) string {
	s.listings++
	keys := map[string]string{}
	for at := range asOf + 1 {
		for _, change := range s.commits[at] {
			key, value, _ := strings.Cut(change, "=")
			keys[key] = strings.Replace(bulk(value), bulk("?"), "$-1", 1)
			if value == "" {
				delete(keys, key)
			}
		}
	}
	var entries []string
	for key, value := range keys {
		entries = append(entries, array(bulk(key), value, ":1"))
	}
	return array("$-1", array(entries...))
}

// reply returns "" while a KWATCH READ has no event. watches has the position of each tag.
func (s *mirroredServer) reply(args []string, watches map[string]int) string {
	s.mu.Lock()
	defer s.mu.Unlock()
	const collected = "ERR the history was collected"
	at, _ := strconv.Atoi(args[max(slices.Index(args, "SINCE"), slices.Index(args, "ASOF"))+1])
	switch name := strings.Join(args[:min(2, len(args))], " "); {
	case name == "KWATCH ADD":
		watches[args[2]] = at
		return fmt.Sprint(":", at)
	case name == "KWATCH CANCEL":
		delete(watches, args[2])
	case name == "KWATCH READ":
		for tag, since := range maps.All(watches) {
			if since < s.oldest {
				delete(watches, tag)
				return array(array(bulk(tag), ":0", "*0", "+"+collected))
			}
			if changes := s.changesAfter(since); len(changes) > 0 && !s.withheld && s.refusal == "" {
				watches[tag] = s.now
				return array(array(bulk(tag), fmt.Sprint(":", s.now), array(changes...), "$-1"))
			}
		}
		return ""
	case !slices.Contains([]string{"TIMESTAMP", "KPREFIX", "KCHANGES"}, args[0]):
	case s.refusal != "":
		return s.refusal
	case args[0] == "TIMESTAMP":
		s.now++
		return fmt.Sprint(":", s.now)
	case at < s.oldest:
		return "-" + collected
	case args[0] == "KPREFIX":
		return s.listing(at)
	default:
		s.now++
		return array(fmt.Sprint(":", s.now), array(s.changesAfter(at)...))
	}
	return "+OK"
}

// serve answers a KWATCH READ after 100 ms, so that a steady writer is always ahead of the watch.
func (s *mirroredServer) serve(c net.Conn) {
	defer c.Close()
	watches := map[string]int{}
	for in := bufio.NewReader(c); ; {
		args, err := request(in)
		if err != nil {
			return
		}
		if len(args) > 1 && args[1] == "READ" {
			time.Sleep(100 * time.Millisecond)
		}
		reply := s.reply(args, watches)
		if reply == "" {
			reply = "*0"
		}
		io.WriteString(c, reply+"\r\n")
	}
}

// mirrorTest is a Mirror of a mirroredServer that began with the key a.
type mirrorTest struct {
	*mirroredServer
	*Mirror
	t      *testing.T
	states chan string // those that the callback has seen
}

func withMirror(t *testing.T, test func(m *mirrorTest)) {
	synctest.Test(t, func(t *testing.T) {
		s := &mirroredServer{commits: map[int][]string{}}
		s.commit("a=1")
		var serving sync.WaitGroup
		defer serving.Wait()
		p := NewPool(Options{Addrs: []string{"fake"}, NoRouting: true, Dial: func(context.Context, string, string) (net.Conn, error) {
			ours, theirs := net.Pipe()
			serving.Go(func() { s.serve(theirs) })
			return ours, nil
		}})
		defer synctest.Wait()
		defer p.Close()
		m := &mirrorTest{mirroredServer: s, t: t, states: make(chan string, 10_000)}
		var err error
		m.Mirror, err = p.Mirror(t.Context(), "", func(mirror *Mirror) {
			var keys []string
			for _, kv := range mirror.List() {
				keys = append(keys, kv.Key+"="+kv.Value)
			}
			m.states <- strings.Join(keys, " ")
		})
		if err != nil {
			t.Fatal(err)
		}
		m.wantStates(0, "a=1")
		test(m)
	})
}

func (m *mirrorTest) wantStates(after time.Duration, want ...string) {
	m.t.Helper()
	time.Sleep(after)
	var got []string
	for len(m.states) > 0 {
		got = append(got, <-m.states)
	}
	if !slices.Equal(got, want) {
		m.t.Errorf("the callback has seen %q, want %q", got, want)
	}
}

// oldestAge returns the greatest age during a minute in which each step takes 10 ms.
func (m *mirrorTest) oldestAge(step func()) (age time.Duration) {
	for range 6000 {
		step()
		time.Sleep(10 * time.Millisecond)
		age = max(age, m.Age())
	}
	return age
}

func TestMirrorAppliesWholeCommits(t *testing.T) {
	withMirror(t, func(m *mirrorTest) {
		m.commit("a=2", "b=2")
		m.commit("a", "c=3")
		m.wantStates(time.Second, "a=2 b=2", "b=2 c=3")
		m.Close()
		m.commit("b=4")
		m.wantStates(time.Minute)
		if kv, ok := m.Get("b"); !ok || kv.Value != "2" || m.Err() != nil {
			t.Errorf("a closed mirror has %+v, %v and the error %v", kv, ok, m.Err())
		}
	})
}

func TestMirrorListsAgainAfterARestore(t *testing.T) {
	withMirror(t, func(m *mirrorTest) {
		m.with(func() {
			m.now += 10
			m.commits, m.oldest = map[int][]string{1: {"old=1"}}, m.now
		})
		m.wantStates(2*time.Second, "old=1")
		m.commit("new=2")
		m.wantStates(time.Second, "new=2 old=1")
	})
}

func TestMirrorShowsNoOmittedValue(t *testing.T) {
	withMirror(t, func(m *mirrorTest) {
		m.commit("a=?") // with NOREV
		m.commit("a=3", "hash=?")
		m.wantStates(2*time.Second, "a=3 hash=")
		m.commit("hash=?")
		m.wantStates(2*time.Second, "a=3 hash=")
		m.with(func() {
			if m.listings != 2 {
				t.Errorf("%d listings, want none for the change of a known collection", m.listings)
			}
		})
	})
}

func TestMirrorAge(t *testing.T) {
	withMirror(t, func(m *mirrorTest) {
		if age := m.oldestAge(func() {}); age > confirmInterval {
			t.Errorf("an idle mirror had the age %v", age)
		}
		if age := m.oldestAge(func() { m.commit("a=2") }); age > confirmInterval+time.Second {
			t.Errorf("under steady writes, the age was %v", age)
		}
		for name, fault := range map[string]func(on bool){
			// The node still answers KWATCH READ.
			"no majority":   func(on bool) { m.refusal = map[bool]string{true: "-CLUSTERDOWN"}[on] },
			"stalled watch": func(on bool) { m.withheld = on },
		} {
			m.with(func() { fault(true) })
			m.commit("a=" + name)
			time.Sleep(time.Minute)
			if kv, _ := m.Get("a"); m.Age() < time.Minute || kv.Value == name || (m.Err() != nil) != (name == "no majority") {
				t.Errorf("%s: the age is %v, the value %q and the error %v", name, m.Age(), kv.Value, m.Err())
			}
			m.with(func() { fault(false) })
			time.Sleep(2 * confirmInterval)
			if kv, _ := m.Get("a"); m.Age() > confirmInterval || kv.Value != name || m.Err() != nil {
				t.Errorf("after %s: the age is %v, the value %q and the error %v", name, m.Age(), kv.Value, m.Err())
			}
		}
	})
}
