package cli

import (
	"bufio"
	"io"
	"net"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"kahuna/internal/redis/resp"
)

// Each connection reads the password file. The first password stands in for a file that is being replaced.
func TestPasswordFileIsReadAgain(t *testing.T) {
	file := filepath.Join(t.TempDir(), "password")
	write := func(password string) {
		if err := os.WriteFile(file, []byte(password), 0o600); err != nil {
			t.Error(err)
		}
	}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	var got []string
	done := make(chan struct{})
	write("old")
	go func() {
		defer close(done)
		for _, step := range [][2]string{{"new", "-LOADING wait"}, {"", "-LOADING wait"}, {"", "-WRONGPASS no"}} {
			c, err := l.Accept()
			if err != nil {
				return
			}
			if auth, err := resp.ReadReply(bufio.NewReader(c)); err == nil {
				got = append(got, auth.Parts[1].Text)
			}
			write(step[0])
			io.WriteString(c, step[1]+"\r\n")
			c.Close()
		}
	}()
	_, _, log := command(nil, "kv", "get", "k", "--addr", l.Addr().String(), "--password-file", file, "--timeout", "2m")
	l.Close()
	<-done
	if want := []string{"old", "new", "old"}; !slices.Equal(got, want) {
		t.Errorf("the connections sent %q, want %q; logged %q", got, want, log)
	}
}
