package compat

import (
	"cmp"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"kahuna/tests/framework"
	"kahuna/tests/framework/docrun"
)

// buildJava compiles and lints the Maven project together with the classes of the Java guide.
func buildJava(t *testing.T) []string {
	const project = "testdata/clients/java"
	quickStart := []string{"-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC"}
	dir := t.TempDir()
	need(t, "JDK 25 or newer", exec.Command("javac", "--release", "25", "-version"))
	resolve := exec.Command("mvn", "-B", "-q", "-f", project, "dependency:build-classpath", "-Dmdep.outputFile="+dir+"/classpath")
	resolve.Env = append(os.Environ(), "MAVEN_OPTS="+strings.Join(quickStart, " ")+" "+os.Getenv("MAVEN_OPTS"))
	need(t, "Maven and the libraries of "+project, resolve)
	libraries, err := os.ReadFile(dir + "/classpath")
	if err != nil {
		t.Fatal(err)
	}
	classPath := dir + string(os.PathListSeparator) + string(libraries)

	sources, _ := filepath.Glob(project + "/src/main/java/*.java") // The pattern is valid.
	adapt := strings.NewReplacer("0 0 3 * * *", "* * * * * *")     // The job must become due.
	for _, section := range []string{"Settings", "A scheduled job that runs once"} {
		code := docrun.Blocks(t, "../../docs/guide/java.md", section, 1)[0]
		file := filepath.Join(dir, regexp.MustCompile(`(?m)^class (\w+)`).FindStringSubmatch(code)[1]+".java")
		if err := os.WriteFile(file, []byte(adapt.Replace(code)), 0o600); err != nil {
			t.Fatal(err)
		}
		sources = append(sources, file)
	}
	// The warnings for paths and class files concern the libraries' archives.
	javac := []string{"-J" + quickStart[0], "-J" + quickStart[1], "-Xlint:all,-path,-classfile", "-Werror", "-proc:none", "-cp", classPath, "-d", dir}
	compile(t, exec.Command("javac", append(javac, sources...)...))
	return append(append([]string{"java"}, quickStart...), "-Dorg.slf4j.simpleLogger.defaultLogLevel=error", "-cp", classPath, "Main")
}

// buildRust builds the program for redis-rs, in CARGO_TARGET_DIR if that is set.
func buildRust(t *testing.T) []string {
	const manifest = "--manifest-path=testdata/clients/rust/Cargo.toml"
	need(t, "Cargo 1.100 or newer and the crates of testdata/clients/rust", exec.Command("cargo", "fetch", "--locked", "--target=host-tuple", manifest))
	target := cmp.Or(os.Getenv("CARGO_TARGET_DIR"), t.TempDir())
	compile(t, exec.Command("cargo", "build", "--frozen", manifest, "--target-dir", target))
	return []string{filepath.Join(target, "debug", "kahuna-compat")}
}

// buildGo builds the program for go-redis and rueidis, which lies in another module.
func buildGo(t *testing.T) []string {
	path := filepath.Join(t.TempDir(), "counter")
	must(t, framework.GoBuild(t.Context(), "clients/counter", path, "-ldflags=-s", "-buildvcs=false"))
	return []string{path}
}

func compile(t *testing.T, cmd *exec.Cmd) {
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%s: %v\n%s", cmd.Args[0], err, out)
	}
}

// python returns a command that has the packages of requirements.txt and Kahuna's client.
func python(t *testing.T, args ...string) []string {
	command := []string{"env", "PYTHONPATH=" + os.Getenv("TEST_PYTHON_LIBRARIES") + ":../../clients/python/src", "python3", "-B"}
	find := "import importlib.util, sys; sys.exit(not importlib.util.find_spec('celery'))"
	need(t, "the packages of testdata/clients/requirements.txt in TEST_PYTHON_LIBRARIES", exec.Command(command[0], append(command[1:], "-c", find)...))
	return append(command, args...)
}

// ruby returns a command that runs a script with the gem redis-client.
func ruby(t *testing.T, script string) []string {
	need(t, "the gem redis-client, installed or in RUBYLIB", exec.Command("ruby", "-e", `require "redis-client"`))
	return []string{"ruby", script}
}
