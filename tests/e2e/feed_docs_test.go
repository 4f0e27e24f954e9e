package e2e

import (
	"encoding/json"
	"maps"
	"os"
	"os/signal"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"kahuna/internal/base/testutil/longtest"
	"kahuna/tests/framework"
	"kahuna/tests/framework/docrun"
)

var feedPage = filepath.Join(root, "docs/guide/change-feed.md")

// hostileValue changes if a shell evaluates, splits or trims it.
const hostileValue = "$(touch evaluated) `false` '\"\\ * a=b\n\n"

// feedShell returns a server with several partitions, and a shell that uses it and has the executable files of scripts.
func feedShell(t *testing.T, scripts map[string]string) (*framework.Server, *docrun.Shell) {
	longtest.Need(t, "jq")
	t.Parallel()
	s := start(t, framework.ServerConfig{Dir: t.TempDir(), Args: []string{"--partitions", "4"}})
	sh := docrun.NewShell(t, program)
	sh.Env = []string{"KAHUNA_ADDR=" + s.Listen}
	// A child process writes the files, because one that this process has open for writing cannot be executed.
	for name, script := range scripts {
		sh.Run("cat > " + name + " <<'END'\n" + script + "END\nchmod +x " + name)
	}
	return s, sh
}

// awaitContent waits until a file exists and has the content that accept wants.
func awaitContent(t *testing.T, path string, accept func(content string) bool) {
	t.Helper()
	deadline := time.After(time.Minute)
	for poll := time.Tick(10 * time.Millisecond); ; {
		content, err := os.ReadFile(path)
		if err == nil && accept(string(content)) {
			return
		}
		select {
		case <-poll:
		case <-deadline:
			t.Fatalf("%s has %q, %v", path, content, err)
		}
	}
}

func TestDocumentedReload(t *testing.T) {
	blocks := docrun.Blocks(t, feedPage, "Reload a process", 2)
	// Under nohup, a child would inherit the ignored signal, which a shell cannot trap. A handler is not inherited.
	signal.Notify(make(chan os.Signal, 1), syscall.SIGHUP)
	const app = "#!/bin/sh\ntrap 'cp app.json loaded.json' HUP\necho $$ > app.pid\nwhile :; do sleep 0.05; done\n"
	s, sh := feedShell(t, map[string]string{"reload.sh": blocks[0], "app": app})
	c := connect(t, s.Listen)
	has := func(file string, want map[string]string) {
		t.Helper()
		awaitContent(t, filepath.Join(sh.Dir, file), func(content string) bool {
			var got map[string]string
			return json.Unmarshal([]byte(content), &got) == nil && maps.Equal(got, want)
		})
	}
	// The first run fails, because the process has not started yet.
	_, log := sh.Start(blocks[1])
	awaitContent(t, log, func(content string) bool { return strings.Contains(content, "the command has failed") })
	sh.Start("./app")
	has("loaded.json", nil)

	both := map[string]string{"config/db": hostileValue, "flags/new": "on"}
	expect(t, c, `+"OK"`, "MSET", "config/db", hostileValue, "flags/new", "on", "other", "x")
	has("loaded.json", both)

	expect(t, c, "1", "HSET", "config/hash", "field", "\xff")
	awaitContent(t, log, func(content string) bool { return strings.Contains(content, "a value is missing") })
	has("app.json", both)

	expect(t, c, "0", "HSET", "config/hash", "field", "text")
	awaitContent(t, filepath.Join(sh.Dir, "app.json"), func(content string) bool { return strings.Contains(content, `"field": "text"`) })

	expect(t, c, "2", "DEL", "config/hash", "config/db")
	has("loaded.json", map[string]string{"flags/new": "on"})
}

func TestDocumentedEnvironment(t *testing.T) {
	script := docrun.Blocks(t, feedPage, "Start a process with settings", 1)[0]
	s, sh := feedShell(t, map[string]string{"start": script, "serve": "#!/bin/sh\nprintf 'serving %s|%s' \"$PORT\" \"$TEXT\"\n"})
	sh.Env = append(sh.Env, "PORT=", "TEXT=")
	c := connect(t, s.Listen)
	if got := sh.Run("./start"); got != "serving |" {
		t.Errorf("without keys, the process printed %q", got)
	}
	expect(t, c, `+"OK"`, "MSET", "env/web/PORT", "80", "env/web/TEXT", hostileValue)
	if got := sh.Run("./start"); got != "serving 80|"+hostileValue {
		t.Errorf("the process printed %q", got)
	}
	refuses := func(what, line string) {
		t.Helper()
		if out, err := sh.Try(line); err == nil || strings.Contains(out, "serving") {
			t.Errorf("with %s: %q, %v", what, out, err)
		}
	}
	refuses("a failed listing", "KAHUNA_USER=nobody KAHUNA_PASSWORD=wrong ./start")
	for key, value := range map[string]string{"env/web/ZERO": "a\x00PORT=1", "env/web/BINARY": "\xff", "env/web/-S": "echo"} {
		expect(t, c, `+"OK"`, "SET", key, value)
		refuses(key, "./start")
		expect(t, c, "1", "DEL", key)
	}
}
