package commands

import (
	"errors"
	"slices"
)

// A script that rounds an integer before it calls one of Kahuna's own commands must run again with exact
// integers (see script.ErrRounded). If it has not written yet, evaluation.once repeats it at once. Otherwise
// it fails with a roundedScript, which discards the writes of its transaction or step, and the session repeats
// that. A leader declines a shipped command that fails in this way.

// roundedScript is the error of a script that has written, and must run again with exact integers.
type roundedScript struct{ sha string }

func (e roundedScript) Error() string {
	return "the script " + e.sha + " rounded an integer before it called one of Kahuna's own commands"
}

// exactScripts lists the scripts of the current command that run with exact integers from their start.
type exactScripts []string

func (s exactScripts) has(sha string) bool { return slices.Contains(s, sha) }

// repeat calls attempt until it does not fail with a roundedScript. Each script causes at most one repetition.
func (s *exactScripts) repeat(attempt func() error) error {
	for {
		err := attempt()
		rounded, ok := errors.AsType[roundedScript](err)
		if !ok {
			*s = nil
			return err
		}
		*s = append(*s, rounded.sha)
	}
}
