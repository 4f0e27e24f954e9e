package viewtest

import (
	"fmt"
	"path/filepath"
	"testing"

	"kahuna/commands/scripttest"
	"kahuna/internal/base/testutil/steptest"
	"kahuna/internal/op"
)

// Script runs scripts in the format of package steptest on a View.
//
// Each command is a separate operation at the next timestamp. Words are bare or quoted Go strings.
// These commands are built in:
//
//	at TIME                    run the next operation at TIME (ms or ms.counter)
//	same COMMAND ...           run in the previous operation, at its timestamp, as in a MULTI
//	intent SPACE NAME [SUB]    put another transaction's intent on the name
//	resolve SPACE NAME [SUB]   remove that intent
type Script struct {
	// Run runs one command. An error ends the operation and discards its writes.
	Run func(v *View, args []string) (string, error)
	// Show formats a stored value. If it is nil, values are shown as Go strings.
	Show func(n op.Name, value []byte) string
}

// Files runs every file in a directory, each on a new View.
func (s Script) Files(t *testing.T, dir string) {
	steptest.Files(t, filepath.Join(dir, "*.txt"), func(*testing.T) steptest.Player { return &player{script: s, view: New()} })
}

type player struct {
	script Script
	view   *View
	next   op.Timestamp
}

func (p *player) State() string {
	if p.script.Show == nil {
		return p.view.Dump()
	}
	return p.view.DumpFunc(p.script.Show)
}

func (p *player) Run(line string) string {
	args, err := scripttest.Words(line)
	if err != nil || len(args) == 0 {
		return fmt.Sprintf("bad line: %v", err)
	}
	switch args[0] {
	case "at":
		if p.next, err = ParseTime(args[1]); err != nil {
			return "bad line: " + err.Error()
		}
		return ""
	case "intent", "resolve":
		return p.intent(args)
	case "same":
		return p.run(args[1:])
	}
	p.view.Begin(max(p.next, p.view.Now()+1))
	return p.run(args)
}

func (p *player) run(args []string) string {
	answer, err := p.script.Run(p.view, args)
	if err != nil {
		p.view.Undo()
		return "error: " + err.Error()
	}
	return answer
}

func (p *player) intent(words []string) string {
	a := NewArgs(words[1:])
	n := op.Name{Space: spaceOf(a.Word()), Key: a.Bytes()}
	if len(a.words) > 0 {
		n.Sub = a.Bytes()
	}
	a.End()
	var i *op.Intent
	if words[0] == "intent" {
		i = &op.Intent{Txn: p.view.Now(), Name: n}
	}
	p.view.SetIntent(n, i)
	return ""
}
