package cli

import (
	"os"
	"reflect"
	"slices"
	"testing"

	"github.com/urfave/cli/v2"

	"kahuna/internal/app/config"
)

// parse turns the arguments of `kahuna server` into a configuration.
func parse(t *testing.T, args ...string) (*config.Config, error) {
	t.Helper()
	var cfg *config.Config
	app := &cli.App{Flags: flags(), Action: func(c *cli.Context) (err error) {
		cfg, err = config.Load(config.Sources{Flag: given(c), ReadFile: os.ReadFile})
		return err
	}}
	return cfg, app.Run(append([]string{"kahuna"}, args...))
}

func TestFlags(t *testing.T) {
	cfg, err := parse(t, "--partitions", "7", "--join", "a:1", "--join", "b:2,c:3", "--pprof-remote", "--listen=:1")
	if err != nil {
		t.Fatal(err)
	}
	if cfg.Partitions != 7 || !cfg.PprofRemote || cfg.Listen != ":1" || !reflect.DeepEqual(cfg.Join, []string{"a:1", "b:2", "c:3"}) {
		t.Errorf("got %+v", cfg)
	}
	if cfg, err = parse(t, "--pprof-remote=false"); err != nil || cfg.PprofRemote {
		t.Errorf("got %+v, %v", cfg, err)
	}
	none, err := parse(t)
	if err != nil || !reflect.DeepEqual(none, config.Default()) {
		t.Errorf("without flags: %+v, %v", none, err)
	}
	var keys []string
	for _, s := range config.Settings() {
		keys = append(keys, s.Keys()...)
	}
	slices.Sort(keys)
	if got := slices.Sorted(slices.Values(flagNames(flags()))); !slices.Equal(got, keys) {
		t.Errorf("flags %q for the keys %q", got, keys)
	}
}
