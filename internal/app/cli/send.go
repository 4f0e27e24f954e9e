package cli

import (
	"context"
	"errors"
	"fmt"
	"math"
	"os"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"kahuna/client"
	"kahuna/internal/app/exit"
)

const sendDescription = `Sends one command of the Redis protocol, without retries, and prints its reply. After COMMAND, only the flags below are flags,
and only with two dashes. Nothing after -- is a flag. SUBSCRIBE, PSUBSCRIBE, SSUBSCRIBE and MONITOR print until interrupted.

"kahuna cli help" lists the commands, and "kahuna cli help COMMAND [SUBCOMMAND]" prints the syntax of one. Neither needs a server.

Exit codes: 0 any reply but an error, also nil; 64 invalid command line; 65 error reply; 69 no server reachable,
nothing was changed; 74 outcome unknown; 77 permission denied.`

func sendFlags() []cli.Flag {
	return append([]cli.Flag{
		&cli.BoolFlag{Name: "stdin", Usage: "read the last argument from standard input"},
		&cli.DurationFlag{Name: "timeout", Usage: "how long to wait for a connection and the reply", Value: callTimeoutDefault,
			DefaultText: fmt.Sprintf("%v for a connection, unlimited for the reply", callTimeoutDefault)},
		jsonFlag(),
	}, clientFlags()...)
}

func sendCommand() *cli.Command {
	command := clientCommand("cli", "COMMAND [ARGUMENT...]", "send any command and print its reply; kahuna cli help lists the commands",
		sendFlags(), counted(1, math.MaxInt, send))
	command.Description = sendDescription
	return command
}

// normalizeSend moves the words of the command behind --, so that they can begin with a dash.
func normalizeSend(args []string) []string {
	var flags, words []string
	known := sendFlags()
	for i := 0; i < len(args); i++ {
		arg := args[i]
		if arg == "--" {
			words = append(words, args[i+1:]...)
			break
		}
		dashes := "--"
		if len(words) == 0 && !strings.HasPrefix(arg, dashes) {
			dashes = "-"
		}
		flag, dashed := strings.CutPrefix(arg, dashes)
		name, _, hasValue := strings.Cut(flag, "=")
		index := slices.Index(flagNames(known), name)
		if !dashed || len(words) > 0 && index < 0 && name != "help" {
			words = append(words, arg)
			continue
		}
		flags = append(flags, arg)
		if index >= 0 && !hasValue && i+1 < len(args) && known[index].(cli.DocGenerationFlag).TakesValue() {
			i++
			flags = append(flags, args[i])
		}
	}
	return slices.Concat(flags, []string{"--"}, words)
}

// checkSendable refuses a command that only prepares later commands of its connection. Its OK would suggest that the
// next invocation is affected.
func checkSendable(args []string) error {
	switch name := strings.ToUpper(args[0]); {
	case name == "MULTI" || name == "BEGIN" || name == "WATCH":
		return fmt.Errorf("%s lasts only for a connection, and kahuna cli sends one command; use EVAL for a transaction", name)
	case name == "SELECT":
		return errors.New("SELECT lasts only for a connection, and kahuna cli sends one command; use --db")
	case name == "CLIENT" && len(args) > 1 && strings.EqualFold(args[1], "REPLY"):
		return errors.New("CLIENT REPLY lasts only for a connection, and kahuna cli sends one command")
	}
	return nil
}

// checkPasswordRules refuses the rule ">" of ACL SETUSER. It adds the empty password, and is what remains of ">$(cat FILE)"
// if the file is unreadable.
func checkPasswordRules(args []string) error {
	setsUser := len(args) > 3 && strings.EqualFold(args[0], "ACL") && strings.EqualFold(args[1], "SETUSER")
	isEmptyPassword := func(rule string) bool { return strings.TrimRight(rule, "\r\n") == ">" }
	if setsUser && slices.ContainsFunc(args[3:], isEmptyPassword) {
		return errors.New(`the rule ">" would add an empty password; nothing was changed. Check the file or variable that holds the password`)
	}
	return nil
}

// worksOnData reports whether a command works on the cluster's data, so that any node may serve it. The other commands
// inspect or administer the node that they reach, which an operator needs most while that node is cut off.
func worksOnData(args []string) bool {
	rows, err := helpRows(args)
	if err != nil { // This release does not know the command.
		return false
	}
	switch row := rows[0]; row.Group {
	case "cluster", "connection", "server":
		return row.HasKeys || row.Name == "swapdb"
	default:
		return row.FullName() != "script|kill"
	}
}

// send retries only the connection. Even TRYAGAIN is no reason to repeat the command, because a script can return that
// error after it has written.
func send(c *invocation) error {
	if strings.EqualFold(c.args[0], "help") {
		return printCommandHelp(c, c.args[1:])
	}
	if err := checkSendable(c.args); err != nil {
		return usage(err)
	}
	if c.Duration("timeout") <= 0 {
		return usage(fmt.Errorf("--timeout is %v, must be positive; without it, kahuna cli waits for the reply", c.Duration("timeout")))
	}
	o, err := c.clientOptions()
	if err != nil {
		return err
	}
	if c.Bool("stdin") {
		last, err := valueOf(nil)
		if err != nil {
			return err
		}
		c.args = append(c.args, last)
	}
	if err := checkPasswordRules(c.args); err != nil {
		return usage(err)
	}
	open := newSession
	if worksOnData(c.args) {
		open = newDataSession
	}
	s := open(c, o)
	defer s.Close()
	return s.sendArgs()
}

// sendArgs sends the arguments as one command, and prints what the server replies.
func (c *session) sendArgs() error {
	if worksOnData(c.args) {
		if err := c.chooseServer(); err != nil {
			return err
		}
	}
	ctx := c.ctx
	if c.IsSet("timeout") {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, c.Timeout)
		defer cancel()
	}
	if _, err := c.read(); err != nil { // This connects, and selects RESP3.
		return err
	}
	reply, err := c.Client.Do(ctx, c.args...)
	if client.Uncertain(err) && reply.Err() == nil {
		err = fmt.Errorf("%w; the command may have taken effect", err)
	}
	if err != nil {
		return clientFailure(err)
	}
	if err := c.printReply(&reply); err != nil {
		return err
	}
	if slices.Contains([]string{"SUBSCRIBE", "PSUBSCRIBE", "SSUBSCRIBE", "MONITOR"}, strings.ToUpper(c.args[0])) {
		return c.printMessages(ctx)
	}
	return nil
}

// printMessages prints what the server sends until the deadline of ctx. It does not reconnect, because that would hide a gap.
func (c *session) printMessages(ctx context.Context) error {
	for {
		message, err := c.Client.Do(ctx) // The server ignores an empty command, so this returns the next message.
		if errors.Is(err, os.ErrDeadlineExceeded) || errors.Is(err, context.DeadlineExceeded) {
			return nil
		}
		if err != nil {
			return exit.With(exit.Unavailable, err)
		}
		if err := c.printReply(&message); err != nil {
			return err
		}
	}
}
