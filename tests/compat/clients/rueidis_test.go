package clients

import (
	"fmt"
	"testing"

	"github.com/redis/rueidis"
)

// TestRueidis uses rueidis as it is. Its cache is in cache_test.go.
func TestRueidis(t *testing.T) {
	ctx := t.Context()
	c, err := rueidis.NewClient(rueidis.ClientOption{InitAddress: []string{addr}, ForceSingleClient: true})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if err := c.Do(ctx, c.B().Set().Key("ru:k").Value("v").Nx().Build()).Error(); err != nil {
		t.Error(err)
	}
	if v, err := c.Do(ctx, c.B().Get().Key("ru:k").Build()).ToString(); err != nil || v != "v" {
		t.Errorf("%q, %v", v, err)
	}
	if token, err := c.Do(ctx, c.B().Arbitrary("LOCK").Keys("ru:lock").Args("me", "60000").Build()).AsInt64(); err != nil || token <= 0 {
		t.Errorf("LOCK gives %d, %v", token, err)
	}
	got := make(chan string, 1)
	subscribed, unhook := c.Dedicate()
	defer unhook()
	lost := subscribed.SetPubSubHooks(rueidis.PubSubHooks{OnMessage: func(m rueidis.PubSubMessage) { got <- m.Message }})
	if err := subscribed.Do(ctx, subscribed.B().Subscribe().Channel("ru:ch").Build()).Error(); err != nil {
		t.Fatal(err)
	}
	if n, err := c.Do(ctx, c.B().Publish().Channel("ru:ch").Message("hi").Build()).AsInt64(); err != nil || n != 1 {
		t.Errorf("PUBLISH gives %d, %v", n, err)
	}
	select {
	case m := <-got:
		if m != "hi" {
			t.Errorf("%q", m)
		}
	case err := <-lost:
		t.Error(err)
	}
}

// TestRueidisNeedsForceSingleClient checks both columns of the library's row in docs/guide/clients.md.
func TestRueidisNeedsForceSingleClient(t *testing.T) {
	if err := connect(t).MSet(t.Context(), "ru:color", "green", "ru:size", "9").Err(); err != nil {
		t.Fatal(err)
	}
	getBoth := func(single bool) (result string) {
		c, err := rueidis.NewClient(rueidis.ClientOption{InitAddress: []string{addr}, ForceSingleClient: single})
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		defer func() {
			if recover() != nil {
				result = "panic"
			}
		}()
		return fmt.Sprint(c.Do(t.Context(), c.B().Mget().Key("ru:color", "ru:size").Build()).AsStrSlice())
	}
	for single, want := range map[bool]string{true: "[green 9] <nil>", false: "panic"} {
		if got := getBoth(single); got != want {
			t.Errorf("with ForceSingleClient %v, MGET gives %s, want %s", single, got, want)
		}
	}
}
