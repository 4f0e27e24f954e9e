package e2e

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"kahuna/internal/base/testutil/longtest"
	"kahuna/tests/framework/docrun"
)

var etcdPage = filepath.Join(root, "docs/guide/from-etcd.md")

// TestDocumentedEquivalents runs Kahuna's column of the table from top to bottom.
func TestDocumentedEquivalents(t *testing.T) {
	longtest.SkipIfQuick(t)
	s, sh := exportShell(t)
	c := connect(t, s.Listen)
	// Each row has the pattern of its output. A command in after runs next, and shows the effect.
	rows := []struct{ task, after, want string }{
		{"Write", "", `^1\n$`},
		{"Read", "", `^1\n$`},
		{"Read with metadata", "", `"revision":1,"timestamp":\d+`},
		{"Compare and set", "! kahuna kv set app/a 3 --if-rev 1 2>/dev/null", `^2\n$`},
		{"Create if absent", "! kahuna kv set app/b 2 --if-missing 2>/dev/null", `^1\n$`},
		{"Write atomically", "", `^OK\n$`},
		{"List a tree", "", `^app/a\t2\napp/b\t1\napp/db/host\th\napp/db/port\t5\n$`},
		{"List one level", "", `^app/a\napp/b\napp/db/\n$`},
		{"Read the past", "", `^1\n$`},
		{"Watch", "", `^\d+\t2\tapp/a\t2\n$`},
		{"Run a command on changes", "", `(?s)job ran.*"key":"app/db/port"`},
		{"Delete", "! kahuna kv get app/a 2>/dev/null", `^1\n$`},
		{"Delete a tree", "kahuna cli DBSIZE", `(?s)\b3\n.*0\n$`},
		{"Lock", "", `job ran\n.*\njob +exclusive +held`},
		{"Semaphore", "", `job ran\n.*\njob +\S+.* held`},
		{"Elect a leader", "", `job ran\n.*\nweb +exclusive +held.*\nweb\thost1\n$`},
		{"Register an instance", "kahuna cli DBSIZE", `svc/web/1\thost1\n0\n$`},
		{"Health", "", `(?i)healthy`},
		{"Members", "", `cluster-version-max`},
		{"Back up", "kahuna backup verify FILE", `OK: the backup holds`},
	}
	page, err := os.ReadFile(etcdPage)
	if err != nil {
		t.Fatal(err)
	}
	table := regexp.MustCompile("(?m)^\\| \\[?([^]|]+?)(?:]\\S+)? \\|.*\\| `(kahuna [^`]+)` \\|$").FindAllStringSubmatch(string(page), -1)
	if all := strings.Count(string(page), "\n| ") - 1; len(table) != len(rows) || all != len(rows) {
		t.Fatalf("the table has %d rows, of which %d end with a command, but the test runs %d", all, len(table), len(rows))
	}
	writeScript(t, sh, "probe", "true")
	for i, row := range rows {
		task, command := table[i][1], table[i][2]
		if task != row.task {
			t.Fatalf("row %d is %q, but the test expects %q", i+1, task, row.task)
		}
		job := "echo job ran; kahuna locks; kahuna kv list ''"
		switch task {
		case "Read":
			sh.Replace = []string{"-5m", do(t, c, "TIMESTAMP").String()}
		case "Watch":
			command += " --count 1"
		case "Run a command on changes":
			job = "echo job ran; cat; kill $PPID; exec sleep 600"
			command += " || [ $? = 143 ]"
		case "Register an instance":
			job = "until kahuna kv get svc/web/1 >/dev/null 2>&1; do sleep 0.05; done; kahuna kv list svc/"
		}
		writeScript(t, sh, "job", job)
		if out := sh.Run(command + "\n" + row.after); !regexp.MustCompile(row.want).MatchString(out) {
			t.Errorf("%s prints %q, want a match of %q", command, out, row.want)
		}
	}
}

func writeScript(t *testing.T, sh *docrun.Shell, name, body string) {
	t.Helper()
	// A shell writes the file, because a child of this process could inherit an open descriptor and cause ETXTBSY.
	sh.Run("cat > " + name + " <<'END'\n#!/bin/sh\n" + body + "\nEND\nchmod +x " + name)
}

// TestDocumentedMove follows the procedure while the source changes. A file stands in for the reply of etcd or Consul.
func TestDocumentedMove(t *testing.T) {
	for _, source := range []string{"etcd", "consul"} {
		t.Run(source, func(t *testing.T) {
			_, sh := exportShell(t)
			steps := docrun.Blocks(t, etcdPage, "Move a live tree", 3)
			sh.Replace = []string{"etcdctl get --prefix app/ -w json", "cat source.json"}
			copyTree, verify := steps[0], steps[2]
			if source == "consul" {
				longtest.Need(t, "curl")
				sh.Env = append(sh.Env, "CONSUL_HTTP_ADDR="+startConsul(t, filepath.Join(sh.Dir, "source.json")), "CONSUL_HTTP_TOKEN=all")
				copyTree = steps[1]
			}
			sourceHas := func(pairs ...string) {
				if err := os.WriteFile(filepath.Join(sh.Dir, "source.json"), peerReply(source, pairs), 0o600); err != nil {
					t.Fatal(err)
				}
			}

			sourceHas("app/a", "1", "app/b", "1")
			sh.Run(copyTree)
			sourceHas("app/a", "2", "app/c", "1")
			if out, err := sh.Try(verify); err == nil || !strings.Contains(out, "app/a") || !strings.Contains(out, "app/b") || !strings.Contains(out, "app/c") {
				t.Errorf("the verification of an outdated copy prints %q, %v", out, err)
			}
			sh.Run(copyTree)
			sh.Run(verify)
			if source == "consul" {
				for _, token := range []string{"unset CONSUL_HTTP_TOKEN", "CONSUL_HTTP_TOKEN=some"} {
					if out, err := sh.Try(token + "\n" + copyTree); err == nil {
						t.Errorf("after %s, the copy succeeds: %s", token, out)
					}
				}
			}
			if got := sh.Run("kahuna kv list app/"); got != "app/a\t2\napp/c\t1\n" {
				t.Errorf("the copy has %q", got)
			}
		})
	}
}

// startConsul returns the URL of a server with Consul's rules for tokens. The token "all" gets the content of a file,
// and the token "some" and anonymous requests get one key.
func startConsul(t *testing.T, file string) string {
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch r.Header.Get("X-Consul-Token") {
		case "all":
			http.ServeFile(w, r, file)
		case "some":
			w.Header().Set("X-Consul-Results-Filtered-By-ACLs", "true")
			fallthrough
		case "":
			w.Write(peerReply("consul", []string{"app/a", "2"}))
		default:
			http.Error(w, "ACL not found", http.StatusForbidden)
		}
	}))
	t.Cleanup(s.Close)
	return s.URL
}

// peerReply returns the listing of etcd or Consul for pairs of keys and values. It adds a key on a lease or a session.
func peerReply(source string, pairs []string) []byte {
	type object = map[string]any
	etcd := []object{{"key": []byte("app/leader"), "value": []byte("n1"), "lease": 7}}
	consul := []object{{"Key": "app/leader", "Value": []byte("n1"), "Session": "7"}}
	for i := 0; i < len(pairs); i += 2 {
		etcd = append(etcd, object{"key": []byte(pairs[i]), "value": []byte(pairs[i+1])})
		consul = append(consul, object{"Key": pairs[i], "Value": []byte(pairs[i+1])})
	}
	replies := object{"etcd": object{"header": object{}, "kvs": etcd, "count": len(etcd)}, "consul": consul}
	data, _ := json.Marshal(replies[source]) // These types always encode.
	return data
}
