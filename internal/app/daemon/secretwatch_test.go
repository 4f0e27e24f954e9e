package daemon

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"kahuna/internal/app/config"
)

func TestSecretWatch(t *testing.T) {
	link := filepath.Join(t.TempDir(), "current")
	// mount swaps a link to a directory, as the kubelet does.
	mount := func(password, secret string) {
		dir := t.TempDir()
		for _, err := range []error{
			os.WriteFile(filepath.Join(dir, "password"), []byte(password), 0o600),
			os.WriteFile(filepath.Join(dir, "secret"), []byte(strings.Repeat(secret, 16)), 0o600),
			os.Symlink(dir, link+".new"), os.Rename(link+".new", link),
		} {
			if err != nil {
				t.Fatal(err)
			}
		}
	}
	mount("first", "a")
	cfg, err := config.Load(config.Sources{Flag: func(string) (string, bool) { return "", false }, ReadFile: os.ReadFile,
		Environ: []string{"KAHUNA_REQUIREPASS_FILE=" + link + "/password", "KAHUNA_CLUSTER_SECRET_FILE=" + link + "/secret"}})
	if err != nil {
		t.Fatal(err)
	}
	w := newSecretWatch(*cfg, reloadable(cfg))
	for _, step := range []struct {
		password, secret, want string
		fails                  bool
	}{{"first", "a", "", false}, {"second", "a", "second", false}, {"second", "b", "second", false}, {"", "b", "second", true}, {"third", "b", "third", false}} {
		mount(step.password, step.secret)
		for reading := range 3 {
			next, err := w.poll()
			if due := reading == 1 && step.want != ""; (next != nil) != due || due && (next.RequirePass != step.want || (err != nil) != step.fails) {
				t.Errorf("%+v, reading %d: changed: %v, error: %v", step, reading, next != nil, err)
			}
		}
	}
}
