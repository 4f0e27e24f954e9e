package commands

import (
	"strings"
	"testing"
	"testing/synctest"

	"kahuna/commands/command"
	"kahuna/internal/op"
	"kahuna/internal/redis/pubsub"
	"kahuna/mvcc"
)

func TestEvents(t *testing.T) { synctest.Test(t, testEvents) }

func testEvents(t *testing.T) {
	r := newFixture(command.Limits{})
	l := r.listener(1, 2)
	l.do(t, "PSUBSCRIBE __key*")
	live, gone := mvcc.Record{}, mvcc.Record{Deleted: true}
	due := mvcc.Record{ExpireAt: 5}
	hash, goneHash := mvcc.Record{Type: op.TypeHash}, mvcc.Record{Type: op.TypeHash, Deleted: true}
	swept, sweptHash := mvcc.Record{TS: 9, Deleted: true}, mvcc.Record{TS: 9, Type: op.TypeHash, Deleted: true}
	late, lateList := mvcc.Record{TS: 9}, mvcc.Record{TS: 9, Type: op.TypeList}
	events := op.Events(nil).Append(op.KeyChange{Op: &op.Incr{}, Exists: true}).Append(op.KeyChange{Op: &op.Delete{}, Position: 1, Existed: true})
	for _, test := range []struct {
		setting string
		change  mvcc.Change
		want    string // channels without their prefix, each with its message
	}{
		{"", mvcc.Change{Record: live, Cause: op.KindSet}, ""},
		{"A", mvcc.Change{Record: live, Cause: op.KindSet}, ""},
		{"KEA", mvcc.Change{Record: live, Cause: op.KindSet}, "keyspace@0__:k set, keyevent@0__:set k"},
		{"EA", mvcc.Change{Record: due, Cause: op.KindSet}, "keyevent@0__:set k, keyevent@0__:expire k"},
		{"Eg", mvcc.Change{Record: due, Cause: op.KindSet}, "keyevent@0__:expire k"},
		{"K$", mvcc.Change{Record: live, Cause: op.KindIncr}, "keyspace@0__:k incrby"},
		{"K$", mvcc.Change{Record: live, Cause: op.KindIncrFloat}, "keyspace@0__:k incrbyfloat"},
		{"K$", mvcc.Change{Record: live, Cause: op.KindAppend}, "keyspace@0__:k append"},
		{"K$", mvcc.Change{Record: live, Cause: op.KindSetRange}, "keyspace@0__:k setrange"},
		{"K$", mvcc.Change{Record: gone, Cause: op.KindDelete}, ""},
		{"Kg", mvcc.Change{Record: gone, Cause: op.KindDelete}, "keyspace@0__:k del"},
		{"Kg", mvcc.Change{Record: gone, Cause: op.KindResolve}, "keyspace@0__:k del"},
		{"Kg", mvcc.Change{Record: swept, WasExpireAt: 5, Cause: op.KindDeleteExpired}, ""},
		{"Ex", mvcc.Change{Record: swept, WasExpireAt: 5, Cause: op.KindDeleteExpired}, "keyevent@0__:expired k"},
		{"Kg", mvcc.Change{Record: due, SameRev: true, Cause: op.KindExpire}, "keyspace@0__:k expire"},
		{"En$", mvcc.Change{Record: live, Cause: op.KindSet}, "keyevent@0__:new k, keyevent@0__:set k"},
		{"En$", mvcc.Change{Record: live, WasLive: true, Cause: op.KindSet}, "keyevent@0__:set k"},
		{"En", mvcc.Change{Record: gone, WasLive: true, Cause: op.KindDelete}, ""},
		{"Kg", mvcc.Change{Record: live, SameRev: true, Cause: op.KindExpire}, "keyspace@0__:k persist"},
		{"KA", mvcc.Change{Record: hash, Cause: op.KindHashSet}, "keyspace@0__:k hset"},
		{"KA", mvcc.Change{Record: hash, Cause: op.KindHashIncr}, "keyspace@0__:k hincrby"},
		{"KA", mvcc.Change{Record: hash, Cause: op.KindHashIncrFloat}, "keyspace@0__:k hincrbyfloat"},
		{"KA", mvcc.Change{Record: hash, Cause: op.KindHashDelete}, "keyspace@0__:k hdel"},
		{"EA", mvcc.Change{Record: goneHash, Cause: op.KindHashDelete}, "keyevent@0__:hdel k, keyevent@0__:del k"},
		{"Kh", mvcc.Change{Record: hash, Cause: op.KindMulti}, "keyspace@0__:k hset"},
		{"K$", mvcc.Change{Record: hash, Cause: op.KindResolve}, ""},
		{"KA", mvcc.Change{Record: goneHash, Cause: op.KindDelete}, "keyspace@0__:k del"},
		{"KA", mvcc.Change{Record: sweptHash, WasExpireAt: 5, Cause: op.KindDeleteExpired}, "keyspace@0__:k expired"},
		{"KA", mvcc.Change{Record: swept, WasExpireAt: 5, WasFlushed: true, Cause: op.KindDeleteExpired}, "keyspace@0__:k del"},
		{"K$g", mvcc.Change{Record: due, WasLive: true, WasExpireAt: 5, Cause: op.KindSet}, "keyspace@0__:k set"},
		{"KAn", mvcc.Change{Record: late, WasLive: true, WasExpireAt: 5, Cause: op.KindSet}, "keyspace@0__:k expired, keyspace@0__:k new, keyspace@0__:k set"},
		{"KA", mvcc.Change{Record: late, WasLive: true, WasExpireAt: 10, Cause: op.KindSet}, "keyspace@0__:k set"},
		{"KA", mvcc.Change{Record: lateList, WasLive: true, WasExpireAt: 5, Cause: op.KindListPush, Event: "lpush"}, "keyspace@0__:k expired, keyspace@0__:k lpush"},
		{"KA", mvcc.Change{Record: swept, WasLive: true, WasExpireAt: 5, Cause: op.KindResolve, Events: events},
			"keyspace@0__:k expired, keyspace@0__:k incrby, keyspace@0__:k del"},
		{"KA", mvcc.Change{Record: hash, SameRev: true, Cause: op.KindExpire}, "keyspace@0__:k persist"},
	} {
		r.send(t, "CONFIG SET notify-keyspace-events \""+test.setting+"\"")
		test.change.Name = op.Key([]byte("k"))
		other := test.change
		other.Name = op.Lock([]byte("k"))
		r.Changed([]mvcc.Change{other, test.change})
		synctest.Wait()
		var got []string
		words := strings.Split(l.takePushed(), "\r\n")
		for i := 0; i+8 < len(words); i += 9 {
			got = append(got, strings.TrimPrefix(words[i+6], "__")+" "+words[i+8])
		}
		if text := strings.Join(got, ", "); text != test.want {
			t.Errorf("%s: %s, want %s", test.setting, text, test.want)
		}
	}
}

// A slow subscriber does not block the partition that applied the change.
func TestEventsDoNotBlockWrites(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newFixture(command.Limits{})
		r.send(t, "CONFIG SET notify-keyspace-events KEA")
		slow := make(chan struct{})
		fired := 0
		r.hub.Subscriber(func(*pubsub.Message, []byte) { <-slow; fired++ }).Subscribe(pubsub.Pattern, []byte("*"))
		applied := make(chan struct{})
		go func() {
			defer close(applied)
			for range 3 {
				r.Changed([]mvcc.Change{{Name: op.Key([]byte("k")), Cause: op.KindSet}})
			}
		}()
		synctest.Wait()
		select {
		case <-applied:
		default:
			t.Error("a subscriber blocks Changed")
		}
		close(slow)
		synctest.Wait()
		if fired != 6 {
			t.Errorf("%d events were published", fired)
		}
	})
}

// A subscriber whose events do not fit into the queue is disconnected. Others are not.
func TestEventOverflowDisconnects(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newFixture(command.Limits{})
		r.send(t, "CONFIG SET notify-keyspace-events EA")
		slow := make(chan struct{})
		var lost []string
		for _, channel := range []string{"__keyevent@0__:set", "news"} {
			s := r.hub.Subscriber(func(*pubsub.Message, []byte) { <-slow })
			s.OnLoss = func() { lost = append(lost, channel) }
			s.Subscribe(pubsub.Channel, []byte(channel))
		}
		key := op.Key([]byte(strings.Repeat("k", pubsub.EventBytesMax/4)))
		for range 5 {
			r.Changed([]mvcc.Change{{Name: key, Cause: op.KindSet}})
			synctest.Wait()
		}
		close(slow)
		synctest.Wait()
		if len(lost) != 1 || lost[0] == "news" {
			t.Errorf("the subscribers of %q were disconnected", lost)
		}
	})
}

// send executes a command on a new client.
func (r *fixture) send(t *testing.T, line string) string { return r.client(99, 2).do(t, line) }
