package cli

import (
	"errors"
	"fmt"
	"strings"

	"kahuna/client"
	"kahuna/internal/app/exit"
	"kahuna/internal/base/text"
	"kahuna/internal/redis/auth"
)

// hintLogin adds the flags to use if err is a failed login.
func (c *invocation) hintLogin(err error) error {
	refusal, replied := errors.AsType[*client.ServerError](err)
	var hint string
	switch {
	case !replied:
		return hintCertificate(err)
	case refusal.Prefix() == "NOAUTH":
		// The reply to HELLO explains that command's syntax, which the user has not typed.
		if strings.HasPrefix(refusal.Text, "NOAUTH HELLO ") {
			message := strings.Replace(err.Error(), refusal.Text, "NOAUTH Authentication required.", 1)
			err = exit.With(exit.Code(err), errors.New(message))
		}
		hint = "log in with --password-file or --password, or pass the server's --config"
		if file := c.variable("requirepass-file"); file != "" && c.option("addr") == "" {
			hint = "log in with --password-file " + text.ShellWord(file)
		}
	case refusal.Prefix() == "WRONGPASS" || refusal.Text == string(auth.ErrThrottled):
		hint = "check --user, and --password-file or --password"
	case strings.HasPrefix(refusal.Text, "ERR AUTH "):
		hint = "name a user with --user, or leave out --password, --password-file and their variables"
	default:
		return err
	}
	if c.Command.Name == "import" {
		hint = "for the source, check its URL and --source-password-file; for the target, " + hint
	}
	return fmt.Errorf("%w (%s)", err, hint)
}

// hintCertificate adds the flags to use if the server has refused a TLS handshake because of the client's
// certificate. Package tls does not export the type of a received alert.
func hintCertificate(err error) error {
	if _, alert, _ := strings.Cut(fmt.Sprint(err), "remote error: tls: "); strings.Contains(alert, "certificate") {
		return fmt.Errorf("%w (pass a certificate that the server trusts with --tls-cert and --tls-key)", err)
	}
	return err
}
