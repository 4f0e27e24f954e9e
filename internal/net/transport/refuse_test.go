package transport

import (
	"io"
	"net"
	"strings"
	"testing"

	"github.com/rs/zerolog"
)

func TestBrokenConnectionDoesNotHideARefusal(t *testing.T) {
	var log strings.Builder
	n := &Network{ctx: t.Context(), log: zerolog.New(&log)}
	for _, err := range []error{&net.OpError{Op: "read", Err: net.ErrClosed}, io.EOF, errWrongPassword, errWrongPassword} {
		n.refuse("host", err)
	}
	if got := log.String(); strings.Count(got, "\n") != 2 || !strings.Contains(got, "share no password") {
		t.Errorf("the log is:\n%s", got)
	}
}
