package server

import (
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"runtime"
	"strings"
	"testing"

	"kahuna/internal/redis/resp"
)

func TestSessionLearnsOfPendingInput(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("only Linux asks the socket")
	}
	wholeRead := strings.Repeat("x", inputBytesMin-2) + "\r\n"
	for name, c := range map[string]struct {
		secure          bool
		first, second   string // The second part is sent while the first is served.
		truncated, more bool
	}{
		"nothing":              {first: "A\r\n"},
		"nothing with TLS":     {secure: true, first: "A\r\n"},
		"a full read":          {first: wholeRead},
		"a partial command":    {first: "A\r\nB", second: "\r\n", truncated: true, more: true},
		"behind a full read":   {first: wholeRead, second: "B\r\n", truncated: true, more: true},
		"a later command":      {first: "A\r\n", second: "B\r\n", more: true},
		"a later one with TLS": {secure: true, first: "A\r\n", second: "B\r\n", more: true},
		"in the buffer of TLS": {secure: true, first: wholeRead + "B\r\n", more: true},
	} {
		t.Run(name, func(t *testing.T) {
			serving, sent := make(chan struct{}, 2), make(chan struct{})
			h := &funcHandler{serve: func(s *funcSession, _ context.Context, _ []Command, w *resp.Writer) bool {
				serving <- struct{}{}
				<-sent
				w.SimpleString(fmt.Sprint(s.info.Truncated(), s.info.MoreInput(lastReadTime)))
				return true
			}}
			ln, err := net.Listen("tcp", "127.0.0.1:0")
			if err != nil {
				t.Fatal(err)
			}
			nc, err := net.Dial("tcp", ln.Addr().String())
			if err != nil {
				t.Fatal(err)
			}
			if c.secure {
				ln = tls.NewListener(ln, &tls.Config{Certificates: []tls.Certificate{testCertificate(t)}})
				nc = tls.Client(nc, &tls.Config{InsecureSkipVerify: true, DynamicRecordSizingDisabled: true})
			}
			r := start(Config{}, h, ln)
			defer r.stop(t)
			defer nc.Close()
			client := newClient(nc)
			client.send(t, c.first)
			<-serving
			client.send(t, c.second)
			for c.second != "" && !r.connections()[0].socketHasInput() {
				runtime.Gosched()
			}
			close(sent)
			client.expect(t, fmt.Sprintf("+%v %v\r\n", c.truncated, c.more))
			if c.more {
				client.expect(t, "+false false\r\n")
			}
		})
	}
}
