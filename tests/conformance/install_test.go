package conformance

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"kahuna/internal/base/testutil/longtest"
	"kahuna/tests/framework/docrun"
)

// These tests run the documented installation commands. Like a user, they get the newest dependencies that a package allows.

// project is a user's empty directory, and a server. The documented paths and URLs of the sources lead to ../kahuna.
type project struct {
	*docrun.Shell
	t *testing.T
}

func newProject(t *testing.T) project {
	sources, err := filepath.Abs(root)
	if err != nil {
		t.Fatal(err)
	}
	p := project{docrun.NewShell(t, program), t}
	clone := filepath.Join(p.Dir, "..", "kahuna")
	p.Env = []string{"SOURCES=" + sources, "GIT_CONFIG_GLOBAL=" + os.DevNull}
	p.Replace = []string{"https://HOST/PATH/kahuna.git", "file://" + clone, "/path/to/kahuna", clone,
		documentedAddr, startServer(t, t.TempDir()).Listen}
	return p
}

// commitSources creates the repository ../kahuna. It has no ignored files, such as the results of an earlier build.
func (p project) commitSources() {
	p.Run(`git init -q ../kahuna && cd ../kahuna
		git --work-tree="$SOURCES" add .gitignore package.json clients
		git -c user.name=test -c user.email=test@example.invalid commit -qm sources
		git checkout -q .`)
}

// install runs commands that download, and repeats them after a failure.
func (p project) install(commands string) {
	p.t.Helper()
	for round := 1; round < rounds; round++ {
		out, err := p.Try(commands)
		if err == nil {
			return
		}
		p.t.Logf("round %d: %v\n%s", round, err, out)
		time.Sleep(time.Duration(round) * 10 * time.Second)
	}
	p.Run(commands)
}

func (p project) write(name, text string) {
	p.t.Helper()
	if err := os.WriteFile(filepath.Join(p.Dir, name), []byte(p.Expand(text)), 0o600); err != nil {
		p.t.Fatal(err)
	}
}

func (p project) expect(command, want string) {
	p.t.Helper()
	if out := p.Run(command); !strings.Contains(out, want) {
		p.t.Errorf("%s printed %q, want %q", command, out, want)
	}
}

func TestInstallNode(t *testing.T) {
	longtest.SkipUnlessFull(t)
	t.Parallel()
	const readme = "../../clients/node/README.md"
	blocks := docrun.Blocks(t, readme, "Install", 2)
	fromURL, fromClone, _ := strings.Cut(blocks[0], "\n")
	for name, commands := range map[string]string{"git": fromURL, "tarball": blocks[1]} {
		t.Run(name, func(t *testing.T) {
			p := newProject(t)
			if p.Expand(fromURL+"\n") != p.Expand(fromClone) {
				t.Fatalf("%q and %q differ in more than the URL; run both", fromURL, fromClone)
			}
			p.commitSources()
			// The added line stands for a release of a dependency whose types no longer fit.
			p.Run(`cd ../kahuna && echo 'Math.abs("a type error");' >>clients/node/src/connection.js
				git -c user.name=test -c user.email=test@example.invalid commit -qam error`)
			p.Env = append(p.Env, "npm_config_audit=false", fmt.Sprint("npm_config_ignore_scripts=", name == "tarball"))
			p.write("package.json", `{"type": "module"}`)
			p.install(commands)
			p.write("example.mjs", docrun.Blocks(t, readme, "Example", 1)[0])
			p.expect("node example.mjs", "last invoice: 1\n")
			p.expect(`node --no-experimental-require-module -p 'typeof require("kahuna-client").Client'`, "function")
			p.Run(`cp "$SOURCES"/clients/node/test/types.*ts .
				"$TEST_BROWSER_MODULES/.bin/tsc" --noEmit --strict --skipLibCheck --module nodenext --target esnext \
					--typeRoots "$TEST_BROWSER_MODULES/@types" --types node types.ts types.cts`)
		})
	}
}

func TestInstallPython(t *testing.T) {
	longtest.SkipUnlessFull(t)
	t.Parallel()
	const readme = "../../clients/python/README.md"
	p := newProject(t)
	p.commitSources()
	p.write("example.py", docrun.Blocks(t, readme, "Example", 1)[0])
	blocks := docrun.Blocks(t, readme, "Install", 2)
	p.install(blocks[0])
	p.expect(".venv/bin/python example.py", "last invoice: 1\n")
	p.install(". .venv/bin/activate\npip uninstall -y kahuna-client\n" + blocks[1])
	p.expect(".venv/bin/python example.py", "last invoice: 2\n")
	p.Run("ls kahuna_client-*.whl .venv/lib/*/site-packages/kahuna/py.typed")
}

func TestInstallGo(t *testing.T) {
	longtest.SkipUnlessFull(t)
	t.Parallel()
	p := newProject(t)
	p.Run(`ln -s "$SOURCES" ../kahuna && go mod init example`)
	p.write("main.go", fmt.Sprintf(goExample, docrun.Blocks(t, "../../README.md", "A lock that renews itself", 4)[1]))
	p.install(docrun.Blocks(t, "../../docs/guide/go.md", "Depending on it", 1)[0])
	p.Run("go run .")
	p.Run("go mod vendor && rm ../kahuna && go build")
}

// TestInstallJava also runs the library's own tests, as mvn install does.
func TestInstallJava(t *testing.T) {
	longtest.SkipUnlessFull(t)
	t.Parallel()
	const guide = "../../docs/guide/java.md"
	p := newProject(t)
	p.commitSources()
	p.Env = append(p.Env, "MAVEN_ARGS="+mavenFlags(filepath.Join(t.TempDir(), "repository")), "MAVEN_OPTS="+quickJVM)
	blocks := docrun.Blocks(t, guide, "Install", 3)
	p.Run(blocks[0])
	p.expect("cat ../kahuna/clients/java/target/surefire-reports/*.txt", "Failures: 0, Errors: 0, Skipped: 0")
	p.expect("cat ../kahuna/clients/java/target/maven-archiver/pom.properties", "version="+regexp.MustCompile(`kahuna-client:([\d.]+)`).FindStringSubmatch(blocks[2])[1])
	p.write("pom.xml", "<project><modelVersion>4.0.0</modelVersion><groupId>example</groupId><artifactId>example</artifactId><version>1</version>"+
		"<dependencies>"+blocks[1]+"</dependencies></project>")
	p.write("Example.java", docrun.Blocks(t, guide, "A first program", 1)[0])
	p.write("Candidate.java", docrun.Blocks(t, guide, "When a hold is lost", 1)[0])
	p.write("Lead.java", `void main() throws InterruptedException {
		var client = kahuna.Kahuna.connect("`+documentedAddr+`");
		Candidate.run(client, "me", hold -> {
			IO.println("led by " + client.get("scheduler").get().value());
			if (client.next("terms") == 2) System.exit(0);
			client.call("LOCKBREAK", "scheduler");
		});
	}`)
	p.install("mvn org.apache.maven.plugins:maven-dependency-plugin:3.11.0:copy-dependencies -DoutputDirectory=lib")
	p.Run("javac -Xlint:all,-path -Werror -cp 'lib/*' *.java")
	if out := p.Run("java -cp '.:lib/*' Example"); out != "beta is off\ninvoice 1\n" {
		t.Errorf("the first program printed %q", out)
	}
	p.expect("java -cp '.:lib/*' Lead", " has ended\nled by me\n")
}
