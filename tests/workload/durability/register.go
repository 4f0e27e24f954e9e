package durability

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"

	"kahuna/tests/framework/wire"
	"kahuna/tests/workload"
)

// version is a possible state of a register.
type version struct {
	absent   bool
	value    string
	revision int64 // 0 if unknown
}

// register is a key that one client writes with KSET, SET and, if deletes is set, KDEL. candidates
// holds every version that may be stored, and is never empty. An acknowledged write replaces all
// candidates, because an earlier write with an unknown outcome either ended the connection or
// precedes it in the log.
type register struct {
	w          *Workload
	key        string
	deletes    bool
	candidates []version
	revision   int64 // largest known revision
	unknown    int64 // later writes that may have created a revision
}

func (g *register) write(stamp string, r *rand.Rand) *step {
	if g.deletes && r.IntN(3) == 0 {
		return &step{[][]string{{"KDEL", g.key}}, g.deleted}
	}
	value := stamp + strings.Repeat("=", r.IntN(200))
	if r.IntN(2) == 0 {
		return &step{[][]string{{"SET", g.key, value}}, func(end workload.Outcome, _ *wire.Reply) { g.written(end, value, 0) }}
	}
	return &step{[][]string{{"KSET", g.key, value}}, func(end workload.Outcome, reply *wire.Reply) {
		if end != workload.Acked {
			g.written(end, value, 0)
			return
		}
		g.checkRevision(reply.Int)
		g.written(end, value, reply.Int)
	}}
}

func (g *register) checkRevision(revision int64) {
	if low, high := g.revision+1, g.revision+g.unknown+1; !g.deletes && (revision < low || revision > high) {
		g.w.violate("KSET %s returned revision %d, want %d to %d", g.key, revision, low, high)
	}
}

func (g *register) written(end workload.Outcome, value string, revision int64) {
	switch end {
	case workload.Acked:
		g.candidates = []version{{value: value, revision: revision}}
		g.unknown++
		if revision > 0 {
			g.revision, g.unknown = revision, 0
		}
	case workload.Unknown:
		g.candidates = append(g.candidates, version{value: value})
		g.unknown++
	}
}

func (g *register) deleted(end workload.Outcome, _ *wire.Reply) {
	switch end {
	case workload.Acked:
		g.candidates = []version{{absent: true}}
	case workload.Unknown:
		g.candidates = append(g.candidates, version{absent: true})
	}
}

// check reads the key and, unless fixed, narrows the candidates to the version found.
func (g *register) check(c *wire.Conn, fixed bool) error {
	r, err := c.Do("KGET", g.key, "META")
	if err != nil {
		return err
	}
	if r.Err() != "" {
		return fmt.Errorf("KGET %s META returned %s", g.key, shown(r))
	}
	found := version{absent: r.Nil()}
	if !found.absent {
		if r.Field("value") == nil || r.Field("revision") == nil {
			g.w.violate("KGET %s META returned %v", g.key, r)
			return nil
		}
		found.value, found.revision = r.Field("value").Text, r.Field("revision").Int
	}
	if !slices.ContainsFunc(g.candidates, func(v version) bool { return v.matches(found) }) {
		g.w.violate("%s holds %s, which is none of %s", g.key, found, describe(g.candidates))
	}
	if low, high := g.revision, g.revision+g.unknown; !g.deletes && !found.absent && (found.revision < low || found.revision > high) {
		g.w.violate("%s has revision %d, want %d to %d", g.key, found.revision, low, high)
	}
	if !fixed {
		g.candidates, g.revision, g.unknown = []version{found}, found.revision, 0
	}
	return nil
}

func (v version) matches(found version) bool {
	return v.absent == found.absent && v.value == found.value && (v.revision == 0 || v.revision == found.revision)
}

func (v version) String() string {
	if v.absent {
		return "nothing"
	}
	return strconv.Quote(strings.TrimRight(v.value, "=")) + " revision " + strconv.FormatInt(v.revision, 10)
}

func describe(all []version) string {
	var parts []string
	for _, v := range all {
		parts = append(parts, v.String())
	}
	return strings.Join(parts, " or ")
}
