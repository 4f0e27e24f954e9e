package audit

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rs/zerolog"

	"kahuna/internal/base/testutil/logtest"
)

func TestLine(t *testing.T) {
	got := Line("CMD", []string{"plain", "", "a b", "x\n\x1b\u202e\xff", "s3://id:key@bucket/p"})
	if want := `CMD plain "" "a b" "x\n\x1b\u202e\xff" s3://***@bucket/p`; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
	huge := strings.Fields(strings.Repeat(strings.Repeat("x", 1000)+" ", 1000))
	if got := Line("CMD", huge); len(got) > 2*lineBytesMax || !strings.HasSuffix(got, " more)") {
		t.Errorf("the line has %d bytes", len(got))
	}
}

func TestDenialsAreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var out logtest.Buffer
		l := New(zerolog.New(&out))
		endWindow := func() string {
			time.Sleep(window)
			synctest.Wait()
			defer out.Reset()
			return out.String()
		}
		for port := range 1000 {
			l.Deny(Event{Client: fmt.Sprint("flood:", port)})
		}
		l.Deny(Event{Client: "quiet:1"})
		got := endWindow()
		if strings.Count(got, "\n") != hostDenialsMax+2 || !strings.Contains(got, "quiet:1") || !strings.Contains(got, `"omitted":980`) {
			t.Errorf("after a flood from one host:\n%s", got)
		}
		for host := range 1000 {
			l.Deny(Event{Client: fmt.Sprint("h", host, ":1")})
		}
		if got := endWindow(); strings.Count(got, "\n") != denialsMax+1 || !strings.Contains(got, `"omitted":800`) {
			t.Errorf("after a flood from many hosts:\n%s", got)
		}
	})
}
