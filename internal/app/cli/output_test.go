package cli

import (
	"strings"
	"testing"

	"kahuna/internal/base/nettest"
	"kahuna/internal/base/text"
)

func TestUserTextIsEscaped(t *testing.T) {
	server := spawn(t, t.TempDir())
	env := []string{"KAHUNA_ADDR=" + server.await("ready")["listen"].(string)}
	const value = "one\ntwo\t\x1b[31m\u009b"
	command(env, "kv", "set", "w/\xff", value)
	command(env, "kv", "set", "w/\xfe", "x")
	command(env, "seq", "next", "s\n\x1b")
	watch := []string{"kv", "watch", "w/", "--since", "-60000", "--count", "2"}
	for _, test := range []struct {
		args  []string
		lines int
		want  []string
	}{
		{watch, 2, []string{"\t1\tw/\\xff\t" + `one\ntwo\t\x1b[31m\u009b` + "\n", "\t1\tw/\\xfe\tx\n"}},
		{append(watch, "--json"), 2, []string{`"key-base64":"dy//"`, `"key-base64":"dy/+"`, `"one\ntwo\t\u001b[31m\u009b"`}},
		{[]string{"seq", "get", "s\n\x1b"}, 8, []string{`name s\n\x1b`}},
		{[]string{"seq", "create", "s\n\x1b", "--start", "7"}, 1, []string{`\x1b`}},
		{[]string{"kv", "get", "k", "--\x1b"}, 1, []string{`\x1b`}},
	} {
		_, out, log := command(env, test.args...)
		all := out + log
		if strings.Count(all, "\n") != test.lines || strings.ContainsFunc(all, func(r rune) bool { return r != '\n' && r != '\t' && text.IsControl(r) }) {
			t.Errorf("%q printed %q", test.args, all)
		}
		for _, want := range test.want {
			if !strings.Contains(all, want) {
				t.Errorf("%q printed %q, which lacks %q", test.args, all, want)
			}
		}
	}
	if _, out, _ := command(env, "kv", "get", "w/\xff"); out != value+"\n" {
		t.Errorf("kv get into a pipe changed the value: %q", out)
	}
}

func TestPasswordsAreNotPrinted(t *testing.T) {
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
