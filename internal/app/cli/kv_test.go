package cli

import (
	"os"
	"strings"
	"testing"

	"kahuna/internal/app/exit"
)

func TestSetRefusesEmptyInput(t *testing.T) {
	s := startKV(t)
	defer func(stdin *os.File) { os.Stdin = stdin }(os.Stdin)
	for _, c := range []struct {
		input, value string
		code         int
	}{{"piped", "piped", 0}, {"", "piped", exit.Usage}} {
		in, err := os.Open(tempFile(t, c.input))
		if err != nil {
			t.Fatal(err)
		}
		defer in.Close()
		os.Stdin = in
		if code, _, log := command([]string{"KAHUNA_ADDR=" + s.addr}, "kv", "set", "k"); code != c.code || s.output("kv get k") != c.value {
			t.Errorf("with the input %q: exit %d, logged %q", c.input, code, log)
		}
	}
	s.output("kv set k ")
	s.expect("kv get k", 0, "\n", "")
}

func TestOnlyADeletionPrintsWithoutAValue(t *testing.T) {
	s := startKV(t)
	since := s.output("cli TIMESTAMP")
	for _, line := range []string{"KSET w/norev 1 NOREV", "KSET w/norev 2 NOREV", "SET w/empty ", "XADD w/stream 1-1 field value", "DEL w/empty"} {
		s.output("cli " + line)
	}
	var got []string
	for line := range strings.SplitSeq(s.output("kv watch w/ --count 5 --since "+since), "\n") {
		got = append(got, strings.SplitN(line, "\t", 3)[2])
	}
	if len(got) != 5 || got[0] != "w/norev\t"+omittedValue || got[2] != "w/empty\t" || !strings.HasPrefix(got[3], "w/stream\t") || got[4] != "w/empty" {
		t.Errorf("kv watch printed %q", got)
	}
	s.expect("kv get w/stream", 0, "1-1\nfield\nvalue\n", "")
	if got := s.output("kv get w/stream --json"); !strings.Contains(got, `"value":[["1-1",["field","value"]]]`) {
		t.Errorf("kv get --json printed %s", got)
	}
}

func TestConfigFlagBeatsVariables(t *testing.T) {
	named, other := startKV(t, "KAHUNA_REQUIREPASS=named"), startKV(t)
	other.output("kv set k other")
	file := settingsFile(t, named.addr, "named")
	for _, variable := range []string{"KAHUNA_ADDR=" + other.addr, "KAHUNA_LISTEN=" + other.addr, "KAHUNA_PASSWORD=other", "KAHUNA_REQUIREPASS=other"} {
		if code, _, log := command([]string{variable}, "kv", "set", "k", "named", "--config", file); code != 0 {
			t.Errorf("with %s: exit %d, logged %q", variable, code, log)
		}
	}
	other.expect("kv get k", 0, "other\n", "")
	if code, _, log := command([]string{"KAHUNA_REQUIREPASS=named"}, "kv", "get", "k", "--config", settingsFile(t, named.addr, "")); code != 0 {
		t.Errorf("with an empty password in the file: exit %d, logged %q", code, log)
	}
	if code, out, _ := command([]string{"KAHUNA_CONFIG=" + settingsFile(t, named.addr, ""), "KAHUNA_ADDR=" + other.addr}, "kv", "get", "k"); code != 0 || out != "other\n" {
		t.Errorf("KAHUNA_CONFIG has overridden KAHUNA_ADDR: exit %d, printed %q", code, out)
	}
	if code, _, log := command([]string{"KAHUNA_ADDR=redis://" + other.addr + "/3"}, "kv", "get", "k", "--config", file); code != exit.Usage {
		t.Errorf("the database of the overridden URL was ignored: exit %d, logged %q", code, log)
	}
}
