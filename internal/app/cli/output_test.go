package cli

import (
	"os"
	"strings"
	"syscall"
	"testing"

	"kahuna/client"
	"kahuna/internal/base/testutil/longtest"
	"kahuna/internal/base/testutil/nettest"
	"kahuna/internal/base/text"
)

func TestUserTextIsEscaped(t *testing.T) {
	server := spawn(t, t.TempDir())
	addr := server.await("ready")["listen"].(string)
	env := []string{"KAHUNA_ADDR=" + addr}
	const value = "one\r\ntwo\t\x1b[31m\u009b\xff"
	const piped = `one\r\ntwo` + "\t\x1b[31m\u009b\xff\n"
	command(env, "kv", "set", "w/\xff", value)
	command(env, "kv", "set", "w/\xfe", "x\x1b\u009b")
	command(env, "kv", "set", "tab/a\tb", "c\td")
	command(env, "seq", "next", "s\n\x1b")
	c := client.New(client.Options{Addrs: []string{addr}})
	defer c.Close()
	if _, err := c.Do(t.Context(), "RPUSH", "list", `a\tb`, value); err != nil {
		t.Fatal(err)
	}
	watch := []string{"kv", "watch", "w/", "--since", "-60000", "--count", "2"}
	for _, test := range []struct {
		args  []string
		lines int
		want  []string
	}{
		{[]string{"kv", "get", "w/\xff"}, 2, []string{value + "\n"}},
		{[]string{"kv", "get", "list"}, 2, []string{`a\tb` + "\n" + piped}},
		{[]string{"kv", "list", "w/"}, 2, []string{"w/\xff\t" + piped}},
		{[]string{"kv", "list", "tab/"}, 1, []string{`tab/a\tb` + "\tc\td\n"}},
		{[]string{"kv", "list", "tab/", "--keys-only"}, 1, []string{`tab/a\tb` + "\n"}},
		{[]string{"kv", "watch", "tab/", "--since", "0", "--count", "1"}, 1, []string{`tab/a\tb` + "\tc\td\n"}},
		{watch, 2, []string{"\t1\tw/\xff\t" + piped}},
		{append(watch, "--json"), 2, []string{`"key-base64":"dy//"`, `"key-base64":"dy/+"`, `"x\u001b\u009b"`}},
		{append(watch, "--meta"), 2, []string{"\t1\tw/\xff\tset\t" + piped}},
		{append(watch, "--meta", "--json"), 2, []string{`"event":"set"`, `"previous":null`}},
		{append(watch, "--keys-only"), 2, []string{"\t1\tw/\xff\n"}},
		{[]string{"kv", "watch", "w/\xfe", "--since", "-60000", "--count", "1", "--exact"}, 1, []string{"\tw/\xfe\t"}},
		{[]string{"seq", "get", "s\n\x1b"}, 8, []string{`name s\n` + "\x1b"}},
		{[]string{"seq", "create", "s\n\x1b", "--start", "7"}, 1, []string{`\x1b`}},
		{[]string{"kv", "get", "k", "--\x1b"}, 1, []string{`\x1b`}},
	} {
		_, out, log := command(env, test.args...)
		all := out + log
		if strings.Count(all, "\n") != test.lines || strings.ContainsFunc(log, func(r rune) bool { return r != '\n' && text.IsControl(r) }) {
			t.Errorf("%q printed %q", test.args, all)
		}
		for _, want := range test.want {
			if !strings.Contains(all, want) {
				t.Errorf("%q printed %q, which lacks %q", test.args, all, want)
			}
		}
	}
}

func TestTerminalGetsNoControlCharacters(t *testing.T) {
	for name, want := range map[string]string{"/dev/ptmx": `a\n\t\x1b\xff`, os.DevNull: `a\n` + "\t\x1b\xff"} {
		device, err := os.OpenFile(name, os.O_WRONLY|syscall.O_NOCTTY, 0)
		if err != nil {
			t.Fatal(err)
		}
		defer device.Close()
		if got := escaperFor(device)("a\n\t\x1b\xff"); got != want {
			t.Errorf("%s: got %q, want %q", name, got, want)
		}
	}
}

func TestPasswordsAreNotPrinted(t *testing.T) {
	longtest.SkipIfShort(t)
	url := "redis://ann:hunter2,hunter2@" + nettest.RefusingAddr(t)
	for _, test := range []struct{ env, args []string }{
		{[]string{"KAHUNA_ADDR=" + url}, []string{"kv", "get", "k"}},
		{[]string{"KAHUNA_LISTEN=" + url}, []string{"ping"}},
		{nil, []string{"lock", "x", "--addr", "hunter2@127.0.0.1:1", "--", "true"}},
		{nil, []string{url}},
		{nil, []string{"ping", url}},
		{nil, []string{"ping", "--password", "my", "hunter2"}},
		{nil, []string{"server", "--requirepass", "my", "hunter2"}},
		{nil, []string{"server", "--join", url}},
		{nil, []string{"server", "--join", "hunter2@127.0.0.1:1"}},
	} {
		if code, out, log := command(test.env, test.args...); code == 0 || log == "" || strings.Contains(out+log, "hunter2") {
			t.Errorf("%q %q: exit %d, printed %q", test.env, test.args, code, out+log)
		}
	}
}
