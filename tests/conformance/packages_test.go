package conformance

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	"kahuna/client"
	"kahuna/internal/base/testutil/longtest"
	"kahuna/tests/framework/docrun"
)

// documentedAddr is the address in all examples.
const documentedAddr = "127.0.0.1:6379"

// starved matches the failures that a starved server can cause, for example by missing the two seconds
// of a release. Only these are repeated; see plan.execute.
var starved = regexp.MustCompile(`(Unavailable|Uncertain|Lost|LockHeld)Error`)

// lostLock matches the failures that are never repeated.
var lostLock = regexp.MustCompile(`could not be renewed|renewal of .* was stopped`)

// TestRules runs the packages' tests with a fake clock and a scripted server.
func TestRules(t *testing.T) {
	t.Parallel()
	check := func(in installation, file string) {
		t.Run(in.name, func(t *testing.T) {
			t.Parallel()
			output, err := run(in.dir, in.interpreter, file)
			if err != nil || !ranTests.MatchString(output) {
				t.Fatal(output, err)
			}
		})
	}
	// These tests do not depend on the Redis library, so one version of it suffices.
	if all := installed(t, pythons); len(all) > 0 {
		all[0].copy(t, "../../clients/python/tests/simulation.py")
		check(all[0], all[0].copy(t, "../../clients/python/tests/test_rules.py"))
	}
	if all := installed(t, nodes); len(all) > 0 {
		tests := filepath.Join(all[0].dir, "node_modules", "kahuna-client", "test")
		if err := os.CopyFS(tests, os.DirFS("../../clients/node/test")); err != nil && !errors.Is(err, fs.ErrExist) {
			t.Fatal(err)
		}
		check(all[0], filepath.Join(tests, "rules.test.js"))
	}
}

// ranTests matches the summary of unittest or node:test if there was a test.
var ranTests = regexp.MustCompile(`Ran [1-9]\d* tests|pass [1-9]`)

// TestRootManifest checks that the manifest for git URLs describes the package in clients/node.
func TestRootManifest(t *testing.T) {
	type manifest struct {
		Name, Version, Main, Types                 string
		Exports                                    map[string]map[string]string
		Engines, PeerDependencies, DevDependencies map[string]string
	}
	read := func(dir string) (m manifest) {
		text, err := os.ReadFile(filepath.Join(root, dir, "package.json"))
		if err == nil {
			err = json.Unmarshal(bytes.ReplaceAll(text, []byte("./clients/node/"), []byte("./")), &m)
		}
		if err != nil {
			t.Fatal(err)
		}
		return m
	}
	if got, want := read("."), read("clients/node"); !reflect.DeepEqual(got, want) {
		t.Errorf("package.json has %+v, but clients/node/package.json has %+v", got, want)
	}
}

// TestPackages runs the packages' tests that need a server. They cover what is particular to a language.
func TestPackages(t *testing.T) {
	t.Parallel()
	cert, key := writeCertificate(t, "localhost")
	_, tlsPort, _ := strings.Cut(startServer(t, t.TempDir(), "--listen-tls", "--tls-cert-file", cert, "--tls-key-file", key).Listen, ":")
	env := []string{"env", "KAHUNA_ADDR=" + startServer(t, t.TempDir()).Listen, "KAHUNA_TLS_PORT=" + tlsPort, "KAHUNA_CA=" + cert}
	check := func(in installation, argv ...string) {
		t.Run(in.name+"-"+filepath.Base(argv[len(argv)-1]), func(t *testing.T) {
			t.Parallel()
			for round := 1; ; round++ {
				_, err := run(in.dir, slices.Concat(env, argv)...)
				if err == nil {
					return
				}
				if round == rounds || !starved.MatchString(err.Error()) || lostLock.MatchString(err.Error()) {
					t.Fatalf("round %d: %v", round, err)
				}
				t.Logf("round %d: %v", round, err)
			}
		})
	}
	for _, in := range installed(t, pythons) {
		check(in, in.interpreter, in.copy(t, "../../clients/python/tests/test_client.py"))
	}
	for _, in := range installed(t, nodes) {
		check(in, in.interpreter, in.copy(t, "../../clients/node/test/client.test.js"))
		tsc := filepath.Join(os.Getenv("TEST_BROWSER_MODULES"), ".bin", "tsc")
		check(in, tsc, "--noEmit", "--strict", "--module", "nodenext", "--target", "esnext", "--types", "node", in.copy(t, "../../clients/node/test/types.ts"))
		check(in, tsc, "--noEmit", "--strict", "--module", "node16", "--target", "es2022", "--types", "node", in.copy(t, "../../clients/node/test/types.cts"))
	}
}

// TestLockExamples runs the four examples of the README. Each must give its work the token of a hold,
// and release that hold.
func TestLockExamples(t *testing.T) {
	t.Parallel()
	addr := startServer(t, t.TempDir()).Listen
	o := newOperator(t, client.Options{Addrs: []string{addr}})
	examples := docrun.Blocks(t, "../../README.md", "A lock that renews itself", 4)
	for i := range examples {
		examples[i] = strings.ReplaceAll(examples[i], documentedAddr, addr)
	}
	check := func(language, output string, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		poll(patience, func() bool { return o.tokens("deploy") == nil })
		holds := o.do("LOCKHISTORY", "deploy", "COUNT", "1").Parts[1].Parts
		if len(holds) != 1 || !strings.HasPrefix(output, fmt.Sprintln(holds[0].Field("token").Int)) || holds[0].Field("ended-by").Text != "unlock" {
			t.Errorf("the %s example printed %q, and the last hold is %v", language, output, holds)
		}
	}
	write := func(path, text string) string {
		if err := os.WriteFile(path, []byte(text), 0o700); err != nil {
			t.Fatal(err)
		}
		return path
	}

	shell := docrun.NewShell(t, program)
	shell.Env = []string{"KAHUNA_ADDR=" + addr}
	write(filepath.Join(shell.Dir, "deploy.sh"), "#!/bin/sh\necho $KAHUNA_LOCK_TOKEN\n")
	output, err := shell.Try(examples[0])
	check("shell", output, err)

	output, err = run(root, "go", "run", write(filepath.Join(t.TempDir(), "main.go"), fmt.Sprintf(goExample, examples[1])))
	check("Go", output, err)

	for _, in := range installed(t, pythons) {
		const deploy = "def deploy(token, keep_going):\n    print(keep_going() and token)\n"
		output, err = run(in.dir, in.interpreter, in.write(t, "lock.py", deploy+examples[2]))
		check(in.name, output, err)
	}
	for _, in := range installed(t, nodes) {
		const deploy = "const deploy = (token, signal) => console.log(String(signal.aborted || token));\n"
		output, err = run(in.dir, in.interpreter, in.write(t, "lock.mjs", deploy+examples[3]))
		check(in.name, output, err)
	}
}

const goExample = `package main

import (
	"context"
	"fmt"
	"time"

	"kahuna/client"
)

func deploy(ctx context.Context, token int64) error {
	fmt.Println(token)
	return ctx.Err()
}

func example(ctx context.Context) error {
%s}

func main() {
	if err := example(context.Background()); err != nil {
		panic(err)
	}
}
`

func TestFencingExample(t *testing.T) {
	t.Parallel()
	example := docrun.Blocks(t, "../../docs/guide/transactions.md", "Fencing a transaction", 1)[0] + "print(r.xlen('bills'))\n"
	runPythonExample(t, "fencing.py", example, "1\n")
}

func TestWatchSetExample(t *testing.T) {
	t.Parallel()
	example := docrun.Blocks(t, "../../docs/guide/writing-a-client.md", "Many watches on one connection", 1)[0]
	runPythonExample(t, "watchset.py", example, "flags/beta on\n")
}

func runPythonExample(t *testing.T, file, example, want string) {
	for _, in := range installed(t, pythons) {
		code := strings.ReplaceAll(example, documentedAddr, startServer(t, t.TempDir()).Listen)
		if output, err := run(in.dir, in.interpreter, in.write(t, file, code)); err != nil || output != want {
			t.Errorf("%s: got %q, %v", in.name, output, err)
		}
	}
}

// TestGuideExamples runs the example of each package's README, and the code of its guide as one program.
func TestGuideExamples(t *testing.T) {
	longtest.SkipIfShort(t)
	t.Parallel()
	sections := []string{"Connecting", "Locks", "Leases and elections", "Keys and watches", "Sequences", "Transactions"}
	for _, l := range []struct {
		language, file, end, color string
		install                    func() ([]installation, error)
		sections                   []string
	}{
		{"python", "example.py", "", "b'green'", pythons, append(sections, "asyncio")},
		{"node", "example.mjs", "client.close();", "green", nodes, sections},
	} {
		all := installed(t, l.install)
		if len(all) == 0 {
			continue
		}
		in, addr := all[len(all)-1], startServer(t, t.TempDir()).Listen
		check := func(code, want string) {
			output, err := run(in.dir, in.interpreter, in.write(t, l.file, strings.ReplaceAll(code, documentedAddr, addr)))
			if err != nil || !strings.HasPrefix(output, want) {
				t.Errorf("%s: got %q, %v; want %q", l.language, output, err, want)
			}
		}
		check(docrun.Blocks(t, "../../clients/"+l.language+"/README.md", "Example", 1)[0], "last invoice: 1\n")
		var guide string
		for _, section := range l.sections {
			guide += docrun.Blocks(t, "../../docs/guide/"+l.language+".md", section, 1)[0]
		}
		newOperator(t, client.Options{Addrs: []string{addr}}).do("HSET", "config/limits", "rate", "5")
		check(guide+l.end, "the leader is 10.0.0.7:80\nconfig/color is "+l.color+"\n1000")
	}
}
