package importer

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"kahuna/client"
)

func TestEachConnectionToTheTargetSendsHello(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var received []string
		server := newFake(1, 0)
		server.fault = func(args []string) string {
			received = append(received, args[0])
			if len(received) == 3 {
				return hangUp
			}
			return noFault
		}
		to := newTarget(client.Options{Addrs: []string{"target:1"}, Dial: fakeNetwork{"target:1": server}.dial}, 0, time.Minute)
		defer to.client.Close()
		for range 2 {
			if _, err := to.send(t.Context(), []string{"INFO"}); err != nil {
				t.Fatal(err)
			}
		}
		if got, want := strings.Join(received, " "), "HELLO INFO INFO HELLO INFO"; got != want {
			t.Errorf("the target has received %s, want %s", got, want)
		}
	})
}
