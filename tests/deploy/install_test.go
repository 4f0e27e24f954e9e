package deploy

import (
	"debug/buildinfo"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"strings"
	"syscall"
	"testing"
	"time"

	"kahuna/internal/app/version"
	"kahuna/internal/base/testutil/longtest"
	"kahuna/tests/framework/docrun"
)

func expect(t *testing.T, sh *docrun.Shell, command, want string) {
	t.Helper()
	if out := sh.Run(command); !strings.Contains(out, want) {
		t.Errorf("%s printed %.2000q, want %q", command, out, want)
	}
}

// The deb is built, installed under a temporary root, and started as its unit says.
func TestInstallFromDeb(t *testing.T) {
	t.Parallel()
	longtest.Need(t, "dpkg", "dpkg-deb", "sha256sum")
	n := newNetwork(t)
	system := t.TempDir()
	sh := docrun.NewShell(t, filepath.Join(system, "usr/bin/kahuna"))
	// The build keeps the environment's flags, so that it can use the build cache.
	sh.Env = append(n.listeners(0), smallLog, "BUILD_FLAGS=-ldflags=-s", "CGO_ENABLED="+strings.TrimSpace(sh.Run("go env CGO_ENABLED")))
	sh.Replace = []string{"deploy/package dist", root + "/deploy/package dist linux/" + runtime.GOARCH, "ROOT", system,
		"sudo dpkg", "PATH=$PATH:/usr/sbin:/sbin dpkg --root=" + system + " --log=dpkg.log --force-not-root --force-script-chrootless"}
	sh.Run(docrun.Blocks(t, page("install.md"), "Build packages", 1)[0])
	expect(t, sh, "tar -xzf dist/*.tar.gz && kahuna_*/kahuna version", "kahuna "+version.Number+"\n")

	checkNotices(t, sh, "cat kahuna_*/THIRD-PARTY-NOTICES")
	checkManual(t, filepath.Join(sh.Dir, strings.TrimSpace(sh.Run("echo kahuna_*/"))))
	t.Run("lintian", func(t *testing.T) {
		optional(t, "lintian")
		// The binary is static only without cgo, and hardening flags apply only with it.
		out, err := sh.Try("lintian --fail-on error,warning --suppress-tags hardening-no-pie,hardening-no-relro,missing-dependency-on-libc," +
			"undeclared-elf-prerequisites dist/*.deb")
		if err != nil {
			t.Errorf("%v\n%s", err, out)
		}
	})

	install, use, _ := strings.Cut(strings.Join(docrun.Blocks(t, page("install.md"), "From a deb", 2), ""), "sudo systemctl enable --now kahuna")
	const dependency = `Package: passwd\nStatus: install ok installed\nVersion: 1\nArchitecture: all\nMaintainer: none\nDescription: useradd\n`
	sh.Run("mkdir -p ROOT/var/lib/dpkg/{info,updates} && touch ROOT/var/lib/dpkg/info/passwd.list && printf '" + dependency + "' >ROOT/var/lib/dpkg/status\n" + install)
	expect(t, sh, "dpkg-deb -f dist/*.deb Depends", "passwd\n")
	checkNotices(t, sh, "gzip -dc ROOT/usr/share/doc/kahuna/THIRD-PARTY-NOTICES.gz")
	checkManual(t, filepath.Join(system, "usr/share/doc/kahuna"))
	expect(t, sh, "gzip -dc ROOT/usr/share/man/man1/kahuna.1.gz", `\-\-bootstrap\-expect`)
	expect(t, sh, `. ROOT/usr/share/bash-completion/completions/kahuna
		COMP_WORDS=(kahuna kv get k --as) COMP_CWORD=4; _kahuna; echo "${COMPREPLY[*]}"
		COMP_WORDS=(kahuna serv) COMP_CWORD=1; _kahuna; echo "${COMPREPLY[*]}"`, "--as-of\nserver\n")

	unit := read(t, system, "usr/lib/systemd/system/kahuna.service")
	start := regexp.MustCompile(`(?m)^ExecStart=(.*)`).FindStringSubmatch(unit)
	if start == nil || !strings.Contains(unit, "\nType=notify\n") {
		t.Fatalf("the unit is:\n%s", unit)
	}
	sh.Run("sed -i 's|/var/lib|ROOT&|' ROOT/etc/kahuna/kahuna.toml")
	socket := "@kahuna-test-" + n.addr(0, "6379")
	systemd, err := net.ListenPacket("unixgram", socket)
	if err != nil {
		t.Fatal(err)
	}
	defer systemd.Close()
	server, _ := sh.Start("NOTIFY_SOCKET=" + socket + strings.ReplaceAll(" "+start[1], " /", " ROOT/"))
	awaitNotification(t, systemd, "READY=1\n")
	expect(t, sh, use, "locked\n")
	if err := server.Signal(syscall.SIGTERM); err != nil {
		t.Fatal(err)
	}
	awaitNotification(t, systemd, "STOPPING=1\n")
	if err := server.WaitExit(patience); err != nil {
		t.Fatal(err)
	}
	sh.Run("sudo dpkg --purge kahuna && test ! -e ROOT/usr/bin/kahuna && test -e ROOT/var/lib/kahuna/node.json")
}

// checkNotices checks that a command prints a license for each module in the unpacked archive's binary.
func checkNotices(t *testing.T, sh *docrun.Shell, command string) {
	t.Helper()
	binary, err := buildinfo.ReadFile(filepath.Join(sh.Dir, strings.TrimSpace(sh.Run("echo kahuna_*/kahuna"))))
	if err != nil || len(binary.Deps) == 0 {
		t.Fatalf("cannot read the modules of the binary: %v", err)
	}
	notices, want := sh.Run(command), []string{"The Go standard library", "Mozilla Public License"}
	for _, module := range binary.Deps {
		want = append(want, "\n"+module.Path+" "+module.Version+": ")
	}
	for _, text := range want {
		if !strings.Contains(notices, text) {
			t.Errorf("%s lacks %q", command, text)
		}
	}
}

// optional is longtest.Need for a program that CI does not install. It skips the test if the program is missing.
func optional(t *testing.T, program string) {
	t.Helper()
	longtest.SkipUnlessFull(t)
	if _, err := exec.LookPath(program); err != nil {
		t.Skip(err)
	}
}

func TestUnitIsConfined(t *testing.T) {
	t.Parallel()
	optional(t, "systemd-analyze")
	sh := docrun.NewShell(t, program)
	unit := read(t, root, "deploy/kahuna.service")
	unconfined, _, _ := strings.Cut(unit, "\nNoNewPrivileges=")
	for content, passes := range map[string]bool{unit: true, unconfined: false} {
		write(t, filepath.Join(sh.Dir, "kahuna.service"), content)
		// The threshold is in tenths.
		if out, err := sh.Try("systemd-analyze security --offline=true --threshold=30 ./kahuna.service"); (err == nil) != passes {
			t.Errorf("error %v, want success: %v\n%s", err, passes, out)
		}
	}
}

// A target waits for the units that it wants, unless they have no default dependencies.
func TestBootDoesNotWaitForTheNode(t *testing.T) {
	unit := read(t, root, "deploy/kahuna.service")
	for _, line := range []string{"DefaultDependencies=no", "Conflicts=shutdown.target", "Before=shutdown.target"} {
		if !strings.Contains(unit, "\n"+line+"\n") {
			t.Errorf("the unit lacks %s", line)
		}
	}
}

func awaitNotification(t *testing.T, systemd net.PacketConn, prefix string) {
	t.Helper()
	_ = systemd.SetDeadline(time.Now().Add(patience)) // ReadFrom reports a broken socket.
	for message := make([]byte, 4096); ; {
		n, _, err := systemd.ReadFrom(message)
		if err != nil {
			t.Fatalf("waiting for %q: %v", prefix, err)
		}
		if strings.HasPrefix(string(message[:n]), prefix) {
			return
		}
	}
}

// The sources are committed to a new repository, cloned from its URL and installed.
func TestInstallFromGit(t *testing.T) {
	t.Parallel()
	longtest.Need(t, "git")
	n := newNetwork(t)
	bin, origin := t.TempDir(), t.TempDir()
	sh := docrun.NewShell(t, filepath.Join(bin, "kahuna"))
	sh.Env = append(n.listeners(0), smallLog, "URL=file://"+origin, "GOBIN="+bin, "GIT_CONFIG_GLOBAL="+os.DevNull)
	sh.Run("export GIT_DIR='" + origin + "' GIT_WORK_TREE='" + root + `'
		git init -q && git add -A && git -c user.name=test -c user.email=test@example.invalid commit -qm sources`)
	sh.Run(docrun.Blocks(t, page("install.md"), "From source", 1)[0] + "cd .. && rm -rf kahuna")
	expect(t, sh, "command -v kahuna && kahuna version", bin+"/kahuna\nkahuna "+version.Number+"\n")
	sh.Start("kahuna server")
	awaitReply(t, n.client(0, ""), "OK", "SET", "k", "v")
	expect(t, sh, "kahuna lock first -- echo locked", "locked\n")
}

func TestPackageRejectsBadArguments(t *testing.T) {
	sh := docrun.NewShell(t, program)
	for args, want := range map[string]string{"": "usage", "linux/amd64": "DIR is missing", "dist windows/amd64": "not supported"} {
		if out, err := sh.Try(root + "/deploy/package " + args); err == nil || !strings.Contains(out, want) {
			t.Errorf("%q: %v, printed %q", args, err, out)
		}
	}
}

func TestOneVersionNumber(t *testing.T) {
	for file, want := range map[string]string{
		"CHANGELOG.md":                  "# Changelog\n\n## " + version.Number + "\n",
		"deploy/helm/kahuna/Chart.yaml": `appVersion: "` + version.Number + `"`,
	} {
		if !strings.Contains(read(t, root, file), want) {
			t.Errorf("%s lacks %q", file, want)
		}
	}
}
