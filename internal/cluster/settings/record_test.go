package settings

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"kahuna/internal/cluster/placement"
)

// play applies steps to an empty record, and returns it with the cluster state. "+a" adds node a,
// and "-a" removes it. "a=x" declares the value x, and "a=" none; "a!=x" does so as a founder. "set=x"
// stores x as Service.Set does. "a=_" declares an empty value.
func play(t *testing.T, setting Setting, steps string) (*record, *placement.State) {
	t.Helper()
	r, _ := decodeRecord(nil)
	state := new(placement.State)
	for step := range strings.FieldsSeq(steps) {
		name, value, _ := strings.Cut(step, "=")
		switch {
		case step[0] == '+':
			_ = state.Join(placement.Node{ID: step[1:], PeerAddr: step})
		case step[0] == '-':
			_ = state.Leave(step[1:])
		case name == "set":
			r.Set[setting.Name] = value
		default:
			d := declaration{node: name[:1], values: Values{}, founding: len(name) > 1}
			if value != "" {
				d.values[setting.Name] = strings.Trim(value, "_")
			}
			r.declare(d, state, []Setting{setting})
			once := r.encode()
			r.declare(d, state, []Setting{setting})
			if !slices.Equal(r.encode(), once) {
				t.Errorf("%s: %s is not idempotent: %s, then %s", steps, step, once, r.encode())
			}
		}
	}
	return &r, state
}

// outcome returns the value on node a and the differences.
func outcome(setting Setting, r *record, state *placement.State) string {
	s := &Service{deps: &Deps{Settings: []Setting{setting}}, view: *r, own: r.Nodes["a"]}
	value, _ := s.resolve(&setting)
	for _, d := range s.compare(state) {
		value += fmt.Sprintf(" [%s]", d.Text)
	}
	return value
}

func TestSharedValue(t *testing.T) {
	setting := Setting{Name: "s", Default: "0"}
	for _, c := range []struct{ name, steps, want string }{
		{"a lone node decides", "+a a=1 a=2", "2"},
		{"a founder decides", "+a +b b!=1 a!=", `1 [s on a has no effect, because the cluster uses "1"`},
		{"a new node does not", "+b b!=1 +a a=2", `1 [s on a has no effect, because the cluster uses "1"`},
		{"nor does a majority", "+a a!=1 +b +c b=2 c=2", `1 [s on b, c has no effect`},
		{"the last node completes a change", "+a a!=1 +b b=1 b=2 a=2", "2"},
		{"so does the removal of the last", "+b b!=1 +a a=2 -b a=2", "2"},
		{"a node without a declaration prevents an agreement", "+a +b +c a=1 b=2 a=3", "3 [s on b differs from that on a"},
		{"Set overrides it", "+a a!= +b b=1 set=2", `2 [s on b has no effect, because the cluster uses "2"`},
		{"Set outlasts restarts", "+a +b a= set=2 b= a=", "2"},
		{"until all nodes get another value", "+a +b a= b= set=2 a=3 b=3", "3"},
	} {
		r, state := play(t, setting, c.steps)
		if got := outcome(setting, r, state); !strings.HasPrefix(got, c.want) || strings.Count(got, "[") != strings.Count(c.want, "[") {
			t.Errorf("%s: got %q, want %q", c.name, got, c.want)
		}
	}
}

func TestPasswordIsRequired(t *testing.T) {
	setting := Setting{Name: Password, Local: true}
	const open, refused = "on a, so clients get full access", "on a, so clients are refused"
	for _, c := range []struct{ name, steps, want string }{
		{"no node has one", "+a a!= +b b=", ""},
		{"all have the same", "+b b!=p +a a=p", ""},
		{"two differ", "+b b!=p +a a=q", "on b differs from that on a"},
		{"a node joins without", "+b b!=p +a a=", refused},
		{"it joins before the founder declares", "+b +a a= b!=p", refused},
		{"a node loses it", "+b b!=p +a a=p a=", refused},
		{"the last node with one leaves", "+b b!=p +a a= -b a=", refused},
		{"the last node withdraws it", "+a a!=p a=", refused},
		{"a member gets one", "+a +b a!= b!= b=p", open},
		{"a node joins with one", "+a a!= +b b=p", open},
		{"an upgraded cluster", "+a +b b=p a=", open},
		{"an exempt node gets one and loses it", "+a +b b=p a= a=p a=", refused},
	} {
		r, state := play(t, setting, c.steps)
		got := outcome(setting, r, state)
		if !strings.Contains(got, c.want) || strings.Contains(got, "[") != (c.want != "") {
			t.Errorf("%s: got %q, want %q", c.name, got, c.want)
		}
		if locked := r.requiresPassword("a") && r.Nodes["a"][Password] == ""; locked != (c.want == refused) {
			t.Errorf("%s: node a refuses clients: %v", c.name, locked)
		}
	}
}

func TestNewPassword(t *testing.T) {
	for _, c := range []struct {
		name, steps string
		want        bool
	}{
		{"a restart", "+a a!=p", false},
		{"a changed setting", "+a +b a!=q b=p", true},
		{"an added setting", "+a a!=", true},
		{"a new node with the settings of the others", "+b b!=p +a", false},
		{"a new node with other settings", "+b b!=q +a", true},
	} {
		r, _ := play(t, Setting{Name: Password, Local: true}, c.steps)
		if got := r.isNewcomer("a"); got != strings.HasPrefix(c.name, "a new node") {
			t.Errorf("%s: the node is a newcomer: %v", c.name, got)
		}
		if r.isNewPassword("a", "p") != c.want {
			t.Errorf("%s: the password is new: %v, want %v", c.name, !c.want, c.want)
		}
	}
}

func TestLocalSettingsAreCompared(t *testing.T) {
	same, redundant := Setting{Name: "s", Local: true}, Setting{Name: "s", Local: true, Redundant: true}
	for _, c := range []struct {
		name        string
		setting     Setting
		steps, want string
	}{
		{"one node differs", same, "+a +b +c a=1 b=1 c=2", "s on c differs"},
		{"an older release declares nothing", same, "+a +b a=1 b=", ""},
		{"a rollback withdraws the value", same, "+a +b a=1 b=2 b=", ""},
		{"one of three has it", redundant, "+a +b +c a=_ b=1 c=_", "s is set only on b"},
		{"two of three have it", redundant, "+a +b +c a=_ b=1 c=2", ""},
		{"the second is removed", redundant, "+a +b +c a=_ b=1 c=2 -c", "s is set only on b"},
		{"none has it", redundant, "+a +b a=_ b=_", ""},
		{"a single node has it", redundant, "+a a=1", ""},
		{"an older release may have it", redundant, "+a +b +c a=_ b=1 c=", ""},
	} {
		r, state := play(t, c.setting, c.steps)
		if got := outcome(c.setting, r, state); !strings.Contains(got, c.want) || strings.Contains(got, "[") != (c.want != "") {
			t.Errorf("%s: got %q, want %q", c.name, got, c.want)
		}
	}
}
