package cli

import (
	"fmt"
	"strings"

	"github.com/urfave/cli/v2"
)

// eachCommand calls fn for every command, parents first, with its name after "kahuna".
func eachCommand(commands []*cli.Command, prefix string, fn func(name string, c *cli.Command)) {
	for _, c := range commands {
		fn(prefix+c.Name, c)
		eachCommand(c.Subcommands, prefix+c.Name+" ", fn)
	}
}

// completionWords returns the subcommands and long flags that can follow a command.
func completionWords(commands []*cli.Command, flags []cli.Flag) string {
	words := commandNames(commands)
	for _, name := range flagNames(flags) {
		if len(name) > 1 {
			words = append(words, "--"+name)
		}
	}
	return strings.Join(append(words, "--help"), " ")
}

// The scripts for bash and zsh share one case statement, which maps the words typed so far to the
// candidates. Both fall back to file names.
const (
	bashCompletion = `_kahuna() {
  local cur=${COMP_WORDS[COMP_CWORD]} candidates
  case "${COMP_WORDS[*]:1:COMP_CWORD-1} " in
%s  esac
  [[ -z $cur && $candidates == -* ]] || COMPREPLY=($(compgen -W "$candidates" -- "$cur"))
}
complete -o default -F _kahuna kahuna
`
	zshCompletion = `#compdef kahuna
_kahuna() {
  local candidates
  case "${words[2,CURRENT-1]} " in
%s  esac
  if [[ -z $PREFIX && $candidates == -* ]] || ! compadd -- ${=candidates}; then _files; fi
}
if [[ $funcstack[1] == _kahuna ]]; then _kahuna "$@"; else compdef _kahuna kahuna; fi
`
)

func completionCommand() *cli.Command {
	return clientCommand("completion", "bash|zsh|fish", "print the completion script for a shell", nil,
		counted(1, 1, func(c *invocation) error {
			script, err := completion(c.app(), c.args[0])
			if err == nil {
				_, err = fmt.Fprint(c.out, script)
			}
			return err
		}))
}

func completion(app *cli.App, shell string) (string, error) {
	cases := fmt.Sprintf("    ' ') candidates='%s' ;;\n", completionWords(app.Commands, app.Flags))
	eachCommand(app.Commands, "", func(name string, c *cli.Command) { // A subcommand must precede its parent.
		cases = fmt.Sprintf("    '%s '*) candidates='%s' ;;\n", name, completionWords(c.Subcommands, c.Flags)) + cases
	})
	switch shell {
	case "bash":
		return fmt.Sprintf(bashCompletion, cases), nil
	case "zsh":
		return fmt.Sprintf(zshCompletion, cases), nil
	case "fish":
		return app.ToFishCompletion()
	}
	return "", usage(fmt.Errorf("unknown shell %q; use bash, zsh or fish", shell))
}
