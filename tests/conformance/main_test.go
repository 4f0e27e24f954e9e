package conformance

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"kahuna/internal/base/testutil/longtest"
	"kahuna/tests/framework"
)

// patience bounds every wait for something that must happen. Only a failing test waits this long.
const patience = 2 * time.Minute

var (
	root    = filepath.Join("..", "..")
	program string // the server
	scratch string // holds the installed packages
)

func TestMain(m *testing.M) {
	if os.Getenv(goAgentVariable) != "" {
		runGoAgent()
		return
	}
	var err error
	if scratch, err = os.MkdirTemp("", "conformance"); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	var code int
	flag.Parse()
	if testing.Short() {
		code = m.Run() // the tests that need no server
	} else {
		code = framework.Main(m, root, &program)
	}
	os.RemoveAll(scratch)
	os.Exit(code)
}

// installation is an interpreter with a package and one version of its Redis library.
type installation struct {
	name        string
	interpreter string
	dir         string // a program in this directory can import the package
}

// run runs a program in a directory and returns its output.
func run(dir string, argv ...string) (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), 5*patience)
	defer cancel()
	cmd := exec.CommandContext(ctx, argv[0], argv[1:]...)
	cmd.Dir = dir
	out, err := cmd.CombinedOutput()
	if err != nil {
		return "", fmt.Errorf("%q: %w\n%s", argv, err, out)
	}
	return string(out), nil
}

// installed returns the result of an installer. Outside the full suite, it returns nothing and records a
// skipped subtest.
func installed(t *testing.T, install func() ([]installation, error)) []installation {
	t.Helper()
	if !longtest.Full() {
		t.Run("packages", func(t *testing.T) { longtest.SkipUnlessFull(t) })
		return nil
	}
	all, err := install()
	if err != nil {
		t.Fatal(err)
	}
	return all
}

// copySource copies a package's sources, so that its build leaves nothing in the checkout.
func copySource(language string, names ...string) (string, error) {
	to := filepath.Join(scratch, language+"-source")
	if err := os.Mkdir(to, 0o700); err != nil {
		return "", err
	}
	from := filepath.Join(root, "clients", language)
	for _, name := range append(names, "README.md", "LICENSE") {
		text, err := os.ReadFile(filepath.Join(from, name))
		if err != nil {
			return "", err
		}
		if err := os.WriteFile(filepath.Join(to, name), text, 0o600); err != nil {
			return "", err
		}
	}
	return to, os.CopyFS(filepath.Join(to, "src"), os.DirFS(filepath.Join(from, "src")))
}

// pythons builds the wheel and installs it, for the interpreters in TEST_PYTHONS.
var pythons = sync.OnceValues(func() (all []installation, err error) {
	interpreters := filepath.SplitList(os.Getenv("TEST_PYTHONS"))
	if len(interpreters) == 0 {
		return nil, errors.New("TEST_PYTHONS is empty; set it as .ci/run does")
	}
	source, err := copySource("python", "pyproject.toml")
	if err != nil {
		return nil, err
	}
	dir := filepath.Join(scratch, "python")
	const script = `"$0" -m pip wheel -q --no-index --no-deps --no-build-isolation --no-cache-dir . &&
		"$0" -m pip install -q --no-index --no-deps --target "$1" kahuna_client-*.whl`
	if _, err := run(source, "sh", "-c", script, interpreters[0], dir); err != nil {
		return nil, err
	}
	for _, python := range interpreters {
		version, err := run("", python, "-c", "import redis; print(redis.VERSION[0])")
		if err != nil {
			return nil, err
		}
		all = append(all, installation{"redis-py" + strings.TrimSpace(version), python, dir})
	}
	return all, nil
})

// nodes builds the tarball and installs it beside the ioredis of each entry of TEST_NODE_MODULES.
var nodes = sync.OnceValues(func() (all []installation, err error) {
	tools, libraries := os.Getenv("TEST_BROWSER_MODULES"), filepath.SplitList(os.Getenv("TEST_NODE_MODULES"))
	if tools == "" || len(libraries) == 0 {
		return nil, errors.New("TEST_NODE_MODULES or TEST_BROWSER_MODULES is empty; set them as .ci/run does")
	}
	source, err := copySource("node", "package.json", "tsconfig.json")
	if err != nil {
		return nil, err
	}
	if _, err := run(source, "sh", "-c", `ln -s "$0" node_modules && npm pack --offline`, tools); err != nil {
		return nil, err
	}
	for i, modules := range libraries {
		const script = `mkdir "$0" && cd "$0" && echo '{"type": "module"}' >package.json &&
			npm install --silent --offline --no-audit --legacy-peer-deps "$1"/kahuna-client-*.tgz &&
			ln -s "$2/ioredis" "$3/@types" node_modules && node -p 'parseInt(require("ioredis/package.json").version)'`
		dir := filepath.Join(scratch, fmt.Sprint("node", i))
		version, err := run("", "sh", "-c", script, dir, source, modules, tools)
		if err != nil {
			return nil, err
		}
		all = append(all, installation{"ioredis" + strings.TrimSpace(version), "node", dir})
	}
	return all, nil
})

// mavenFlags makes Maven install into a private repository. It takes what it can from the user's, which it leaves unchanged.
func mavenFlags(repository string) string {
	home, _ := os.UserHomeDir() // Without one, Maven downloads everything.
	return fmt.Sprintf("-B -q -Dmaven.repo.local=%s -Dmaven.repo.local.tail=%s", repository, filepath.Join(home, ".m2", "repository"))
}

// quickJVM shortens the start of a JVM, and saves the processors for the servers.
const quickJVM = "-XX:TieredStopAtLevel=1 -XX:+UseSerialGC"

// javaFlags returns the arguments of java for the classes of an installation.
func javaFlags(dir string) []string {
	return append(strings.Fields(quickJVM), "-cp", dir+string(os.PathListSeparator)+filepath.Join(dir, "examples/java/target/lib/*"))
}

// javas installs the library with Maven, and compiles the agent and the examples against it. The compiler is also their linter.
var javas = sync.OnceValues(func() ([]installation, error) {
	dir := filepath.Join(scratch, "java")
	const script = `mkdir -p "$0" && tar -c --exclude=target clients/java examples/java | tar -x -C "$0" &&
		cp tests/conformance/testdata/Agent.java "$0" && cd "$0" && export MAVEN_ARGS="$1" MAVEN_OPTS="$2" &&
		mvn -f clients/java install -Dmaven.test.skip && mvn -f examples/java &&
		javac -Xlint:all,-path -Werror -cp 'examples/java/target/lib/*' -d . Agent.java examples/java/*.java`
	_, err := run(root, "sh", "-c", script, dir, mavenFlags(filepath.Join(dir, "repository")), quickJVM)
	return []installation{{"java", "java", dir}}, err
})

// writing serializes installation.write.
var writing sync.Mutex

// write stores a program where it can import the package, and returns its path.
func (in installation) write(t *testing.T, name, text string) string {
	t.Helper()
	writing.Lock()
	defer writing.Unlock()
	path := filepath.Join(in.dir, name)
	if old, _ := os.ReadFile(path); string(old) == text {
		return path // a parallel test may be running it
	}
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

// copy is write for a file of the repository.
func (in installation) copy(t *testing.T, file string) string {
	t.Helper()
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	return in.write(t, filepath.Base(file), string(text))
}

// startServer starts a server that is killed when the test ends.
func startServer(t *testing.T, dir string, args ...string) *framework.Server {
	t.Helper()
	return startBinary(t, program, dir, args...)
}

// startBinary is startServer for any release.
func startBinary(t *testing.T, binary, dir string, args ...string) *framework.Server {
	t.Helper()
	longtest.SkipIfShort(t)
	if err := framework.NoteSources(root); err != nil {
		t.Fatal(err)
	}
	s, err := framework.Start(framework.ServerConfig{Binary: binary, Dir: dir, Args: args})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(s.Kill)
	return s
}

// poll reports whether ok becomes true before the time limit.
func poll(limit time.Duration, ok func() bool) bool {
	for end := time.Now().Add(limit); !ok(); time.Sleep(50 * time.Millisecond) {
		if time.Now().After(end) {
			return false
		}
	}
	return true
}
