package compat

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"kahuna/internal/base/testutil/longtest"
)

// debianPython is the interpreter that Debian's packages are for.
const debianPython = "/usr/bin/python3"

// need makes the test part of the full suite, and fails it unless probe succeeds.
func need(t *testing.T, what string, probe *exec.Cmd) {
	t.Helper()
	longtest.SkipUnlessFull(t)
	if out, err := probe.CombinedOutput(); err != nil {
		t.Fatalf("the test needs %s: %v\n%s", what, err, out)
	}
}

// redisPython returns an interpreter that has redis-py.
func redisPython(t *testing.T) string {
	need(t, "redis-py (Debian: apt-get install python3-redis)", exec.Command(debianPython, "-c", "import redis"))
	return debianPython
}

// TestRedisPy runs a program that uses redis-py.
func TestRedisPy(t *testing.T) {
	program(t, nil, redisPython(t), "testdata/clients/redis_py.py", addr, clusterAddr)
}

// TestNode runs a program that uses ioredis, node-redis and, if they are there, redlock and
// valkey-glide: once for each directory of TEST_NODE_MODULES, which has them in several versions.
func TestNode(t *testing.T) {
	for _, dir := range nodeModules(t) {
		program(t, []string{"NODE_PATH=" + dir}, "node", "testdata/clients/node.js", addr, clusterAddr)
	}
}

func nodeModules(t *testing.T) []string {
	longtest.Need(t, "node")
	modules := os.Getenv("TEST_NODE_MODULES")
	if modules == "" {
		t.Fatal("TEST_NODE_MODULES names no node_modules directory with ioredis and redis")
	}
	return filepath.SplitList(modules)
}

// TestOtherLanguages runs programs that use the clients of other languages as Debian has them,
// those that are installed.
func TestOtherLanguages(t *testing.T) {
	longtest.SkipUnlessFull(t)
	for _, l := range []struct{ name, packages, has, run string }{
		{"PHP", "php-cli php-redis php-predis", "php -r 'exit(class_exists(\"Redis\") && stream_resolve_include_path(\"Predis/autoload.php\") ? 0 : 1);'", "php testdata/clients/php.php"},
		{"Ruby", "ruby-redis", "ruby -e 'gem \"redis\", \"~> 4\"'", "ruby testdata/clients/ruby.rb"},
		{"Perl", "libredis-perl", "perl -MRedis -e 1", "perl testdata/clients/perl.pl"},
		{"C", "libhiredis-dev gcc", "echo '#include <hiredis/hiredis.h>' | cc -E -", "cc -o $TMP/hiredis testdata/clients/hiredis.c -lhiredis && $TMP/hiredis"},
	} {
		t.Run(l.name, func(t *testing.T) {
			if exec.Command("sh", "-c", l.has).Run() != nil {
				t.Skip("not installed (Debian: apt-get install " + l.packages + ")")
			}
			program(t, []string{"TMP=" + t.TempDir()}, "sh", "-c", l.run+` "$@"`, "sh", addr, clusterAddr)
		})
	}
}

// TestLibraries runs lock, rate limit and job queue libraries from their packages.
func TestLibraries(t *testing.T) {
	for _, l := range []struct{ name, packages, has, run string }{
		{"SymfonyLock", "php-cli php-redis php-symfony-lock",
			`php -r 'exit(class_exists("Redis") && stream_resolve_include_path("Symfony/Component/Lock/autoload.php") ? 0 : 1);'`,
			"php testdata/clients/symfony_lock.php"},
		{"Sidekiq", "ruby-sidekiq", `ruby -e 'gem "sidekiq", "~> 6"'`, "ruby testdata/clients/sidekiq.rb"},
	} {
		t.Run(l.name, func(t *testing.T) {
			need(t, "Debian's "+l.packages, exec.Command("sh", "-c", l.has))
			program(t, nil, "sh", "-c", l.run+` "$1"`, "sh", addr)
		})
	}
}

// TestNodeLibraries runs redis-semaphore and rate-limiter-flexible.
func TestNodeLibraries(t *testing.T) {
	program(t, []string{"NODE_PATH=" + nodeLibraries(t)}, "node", "testdata/clients/node_libraries.js", addr)
}

func nodeLibraries(t *testing.T) string {
	longtest.Need(t, "node")
	modules := os.Getenv("TEST_NODE_LIBRARIES")
	if modules == "" {
		t.Fatal("TEST_NODE_LIBRARIES names no node_modules directory with ioredis, bullmq, redis-semaphore and rate-limiter-flexible")
	}
	return modules
}

// program runs a client program, which exits with an error if a check fails.
func program(t *testing.T, env []string, name string, args ...string) {
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	cmd := exec.CommandContext(ctx, name, args...)
	cmd.Env = append(os.Environ(), env...)
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
}
