package data

import (
	"slices"

	"kahuna/commands/command"
	"kahuna/internal/op"
	"kahuna/internal/redis/resp"
)

// lcsCellsMax limits the work of one LCS, which is the product of the two lengths. The table takes
// one bit per cell, plus four bytes per byte of the second string.
const lcsCellsMax = 16 << 20

const (
	errLCSBoth    = "ERR If you want both the length and indexes, please just use IDX."
	errLCSStrings = "ERR The specified keys must contain string values"
)

// lcs holds the options of LCS.
type lcs struct {
	length, indexes, lengths bool // LEN, IDX, WITHMATCHLEN
	least                    int64
}

func parseLCS(p *command.Parser) command.Request {
	a, b, c := p.Lookup(), p.Lookup(), lcs{}
	for p.More() {
		switch {
		case p.Is("LEN"):
			c.length = true
		case p.Is("IDX"):
			c.indexes = true
		case p.Is("WITHMATCHLEN"):
			c.lengths = true
		case len(p.Args) > 1 && p.Is("MINMATCHLEN"):
			c.least = max(p.Int(), 0)
		default:
			p.Fail(command.ErrSyntax)
		}
	}
	if c.length && c.indexes {
		p.Fail(errLCSBoth)
	}
	return command.Request{Ops: []op.Op{command.ReadString(a), command.ReadString(b)}, Reply: c.reply}
}

func (c lcs) reply(w *resp.Writer, a command.ReplyInput) {
	x, y := &a.Results[0].Result, &a.Results[1].Result
	switch {
	case x.Found && !command.IsString(x) || y.Found && !command.IsString(y):
		w.Error(errLCSStrings)
	case len(x.Value)+1 > lcsCellsMax/(len(y.Value)+1):
		w.Error("ERR strings too long for LCS (limit " + command.Itoa(lcsCellsMax) + ", the product of their lengths)")
	default:
		c.write(w, x.Value, y.Value)
	}
}

func (c lcs) write(w *resp.Writer, a, b []byte) {
	t := newLCSTable(a, b)
	switch {
	case c.indexes:
		matches := slices.DeleteFunc(t.matches(), func(m match) bool { return int64(m.length()) < c.least })
		command.Write(w, command.Map{{"matches", command.ArrayOf(matches, c.describeMatch)}, {"len", t.length}})
	case c.length:
		w.Int(int64(t.length))
	default:
		w.Bulk(t.text())
	}
}

func (c lcs) describeMatch(m match) any {
	last := m.length() - 1
	parts := command.Array{command.Array{m.a, m.a + last}, command.Array{m.b, m.b + last}}
	if c.lengths {
		parts = append(parts, m.length())
	}
	return parts
}

// lcsTable holds the backtracking path through the table of common subsequence lengths of all
// prefix pairs (Wagner and Fischer, 1974). It stores one bit per cell instead of the length,
// because every connection can build a table at the same time.
type lcsTable struct {
	a, b   []byte
	length int
	// up has one bit per pair of differing bytes. A set bit means that the path steps back in a,
	// not in b.
	up []uint64
}

func newLCSTable(a, b []byte) *lcsTable {
	t := &lcsTable{a: a, b: b, up: make([]uint64, len(a)*len(b)/64+1)}
	row := make([]uint32, len(b)+1) // LCS lengths of the current prefix of a with each prefix of b
	for i := range a {
		diagonal := uint32(0)
		for j := range b {
			above := row[j+1]
			switch {
			case a[i] == b[j]:
				row[j+1] = diagonal + 1
			case above > row[j]:
				at := i*len(b) + j
				t.up[at/64] |= 1 << (at % 64)
			default:
				row[j+1] = row[j]
			}
			diagonal = above
		}
	}
	t.length = int(row[len(b)])
	return t
}

func (t *lcsTable) goesUp(i, j int) bool {
	at := i*len(t.b) + j
	return t.up[at/64]>>(at%64)&1 == 1
}

// match is a common substring that starts at offsets a and b and ends at offset end of the first
// string.
type match struct{ a, b, end int }

func (m match) length() int { return m.end - m.a }

// matches backtracks from the end as Redis does, so it picks the same subsequence when there are
// several.
func (t *lcsTable) matches() (all []match) {
	open := false // the last match can still grow towards the front
	for i, j := len(t.a), len(t.b); i > 0 && j > 0; {
		switch {
		case t.a[i-1] != t.b[j-1]:
			if open = false; t.goesUp(i-1, j-1) {
				i--
			} else {
				j--
			}
			continue
		case open:
			m := &all[len(all)-1]
			m.a, m.b = i-1, j-1
		default:
			all, open = append(all, match{a: i - 1, b: j - 1, end: i}), true
		}
		i, j = i-1, j-1
	}
	return all
}

func (t *lcsTable) text() []byte {
	text := make([]byte, 0, t.length)
	for _, m := range slices.Backward(t.matches()) {
		text = append(text, t.a[m.a:m.end]...)
	}
	return text
}
