package compat

import (
	"bufio"
	"cmp"
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"kahuna/commands/scripttest"
	"kahuna/internal/base/testutil/longtest"
	"kahuna/tests/framework"
	"kahuna/tests/framework/docrun"
)

// TestFailover runs the programs for Java, Rust and Python's job queues on a default cluster of three
// nodes, and kills its leader once for all of them.
//
// A program's arguments are a load balancer that prefers the leader, a follower's main port, the
// list of cluster ports, and the list of their proxies.
func TestFailover(t *testing.T) {
	longtest.SkipUnlessFull(t)
	nodes, admin := startPlacedCluster(t)
	var mainPorts, clusterPorts, proxies []string
	for _, node := range nodes {
		mainPorts = append(mainPorts, node.Listen)
		clusterPorts = append(clusterPorts, node.ClusterListen)
		proxies = append(proxies, startProxy(t, node.ClusterListen))
	}
	args := []string{startProxy(t, mainPorts...), nodes[2].Listen, strings.Join(clusterPorts, ","), strings.Join(proxies, ",")}

	// The subtests wait for each other, so they cannot depend on the limit of -parallel.
	var built, ready, finished sync.WaitGroup
	killed := make(chan struct{})
	builders := map[string]func(*testing.T) []string{"Java": buildJava, "Rust": buildRust, "Celery": jobQueue("celery"), "RQ": jobQueue("rq")}
	built.Add(len(builders))
	ready.Add(len(builders))
	for name, build := range builders {
		isBuilt, isReady := sync.OnceFunc(built.Done), sync.OnceFunc(ready.Done)
		finished.Go(func() {
			defer isBuilt()
			defer isReady()
			t.Run(name, func(t *testing.T) {
				command := build(t)
				isBuilt()
				built.Wait()
				runThroughFailover(t, nil, append(command, args...), func() {
					isReady()
					<-killed
				})
			})
		})
	}
	ready.Wait()
	killLeader(t, nodes, admin, "0", "1")
	operate(t, admin, "SET failover done")
	close(killed)
	finished.Wait()
}

// startPlacedCluster starts three nodes and waits until each has its replicas. It also returns a
// connection to the last node.
func startPlacedCluster(t *testing.T) ([]*framework.Server, scripttest.Call) {
	nodes := startCluster(t, 3)
	admin := scripttest.Dial(t, nodes[2].Listen)
	for !t.Failed() && !strings.Contains(operate(t, admin, "INFO cluster"), "placement:complete") {
		time.Sleep(10 * time.Millisecond)
	}
	return nodes, admin
}

// killLeader makes the first node the leader of the partitions, and kills it.
func killLeader(t *testing.T, nodes []*framework.Server, admin scripttest.Call, partitions ...string) {
	for _, id := range partitions { // The cluster may have balanced the leaders.
		operate(t, admin, "PARTITION LEADER ", id, " n0")
	}
	nodes[0].Kill()
}

// runThroughFailover runs a program that prints "kill" when it is ready for a failover. It then calls
// failover and closes the program's input. The program exits with an error if a check fails.
func runThroughFailover(t *testing.T, env, command []string, failover func()) {
	ctx, cancel := context.WithTimeout(t.Context(), 8*time.Minute)
	defer cancel()
	var stderr strings.Builder
	cmd := exec.CommandContext(ctx, command[0], command[1:]...)
	cmd.Env, cmd.Stderr, cmd.WaitDelay = append(os.Environ(), env...), &stderr, time.Minute
	in, err := cmd.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	out, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	if line, _ := bufio.NewReader(out).ReadString('\n'); line != "kill\n" {
		cancel()
		t.Fatalf("the program printed %q: %v\n%s", line, cmd.Wait(), &stderr)
	}
	failover()
	in.Close()
	if err := cmd.Wait(); err != nil {
		t.Fatalf("%v\n%s", err, &stderr)
	}
	t.Log(&stderr)
}

// buildJava compiles and lints the Maven project together with the classes of the Java guide.
func buildJava(t *testing.T) []string {
	const project = "testdata/clients/java"
	quickStart := []string{"-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC"}
	dir := t.TempDir()
	need(t, "JDK 17 or newer", exec.Command("javac", "--release", "17", "-version"))
	resolve := exec.Command("mvn", "-B", "-q", "-f", project, "dependency:build-classpath", "-Dmdep.outputFile="+dir+"/classpath")
	resolve.Env = append(os.Environ(), "MAVEN_OPTS="+strings.Join(quickStart, " ")+" "+os.Getenv("MAVEN_OPTS"))
	need(t, "Maven and the libraries of "+project, resolve)
	libraries, err := os.ReadFile(dir + "/classpath")
	if err != nil {
		t.Fatal(err)
	}
	classPath := dir + string(os.PathListSeparator) + string(libraries)

	sources, _ := filepath.Glob(project + "/src/main/java/*.java") // The pattern is valid.
	// The timeout must exceed request-timeout-ms of startCluster, and the job must become due.
	adapt := strings.NewReplacer("Duration.ofSeconds(10)", "Duration.ofSeconds(20)", "0 0 3 * * *", "* * * * * *")
	for _, section := range []string{"Settings", "A lock with a fencing token", "A scheduled job that runs once", "A sequence"} {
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
	need(t, "Cargo 1.91 or newer and the crates of testdata/clients/rust", exec.Command("cargo", "fetch", "--locked", "--target=host-tuple", manifest))
	target := cmp.Or(os.Getenv("CARGO_TARGET_DIR"), t.TempDir())
	compile(t, exec.Command("cargo", "build", "--frozen", manifest, "--target-dir", target))
	return []string{filepath.Join(target, "debug", "kahuna-compat")}
}

func compile(t *testing.T, cmd *exec.Cmd) {
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%s: %v\n%s", cmd.Args[0], err, out)
	}
}

// jobQueue returns the builder of the program for a Python library.
func jobQueue(library string) func(*testing.T) []string {
	return func(t *testing.T) []string {
		python := []string{"env", "PYTHONPATH=" + os.Getenv("TEST_PYTHON_LIBRARIES"), debianPython, "-B"}
		find := "import importlib.util, sys; sys.exit(not importlib.util.find_spec(sys.argv[1]))"
		need(t, "the packages of testdata/clients/requirements.txt in TEST_PYTHON_LIBRARIES", exec.Command(python[0], append(python[1:], "-c", find, library)...))
		return append(python, "testdata/clients/"+library+"_jobs.py")
	}
}
