package cli

import (
	"fmt"
	"slices"
	"strings"

	"github.com/xrash/smetrics"

	"kahuna/internal/app/config"
)

// selectingFlags choose a cluster, a database, a user or the protection of a connection. The passwords are not among
// them, because a server that needs one refuses the client.
var selectingFlags = []string{"addr", "config", "db", "user", "password-file", "tls-ca", "tls-cert", "tls-key", "listen", "admin-listen",
	"source-password-file", "source-tls-ca", "source-tls-cert", "source-tls-key", "cluster", "dir"}

// isBlank reports whether a value has no item, as if a script had built it from unset variables.
func isBlank(value string) bool { return strings.Trim(value, ", \t\r\n") == "" }

// checkEmptyFlags refuses an empty value for any of selectingFlags, which would select the default.
func (c *invocation) checkEmptyFlags() error {
	for _, flag := range selectingFlags {
		if c.IsSet(flag) && isBlank(c.String(flag)) {
			return usage(fmt.Errorf("--%s is empty; give it a value, or leave it out to use the default", flag))
		}
	}
	return nil
}

// checkSelectingVariables refuses an empty or misspelled variable for the address, the database or the user, unless
// something else selects that.
func (c *invocation) checkSelectingVariables(url access) error {
	inURL := map[string]bool{"db": url.db != "", "user": url.user != ""}
	unknown := c.unknownVariables()
	for _, flag := range []string{"addr", "db", "user"} {
		name := config.EnvName(flag)
		overridden := c.IsSet(flag) || c.overrides(flag) || inURL[flag]
		if overridden || !isBlank(c.getenv(name)) {
			continue
		}
		if slices.ContainsFunc(c.environ, func(entry string) bool { return strings.HasPrefix(entry, name+"=") }) {
			return usage(fmt.Errorf("%s is empty; give it a value, or unset it to use the default", name))
		}
		if i := slices.IndexFunc(unknown, func(other string) bool { return misspells(other, flag) }); i >= 0 {
			return usage(fmt.Errorf("the environment variable %s is unknown; did you mean %s? Correct or unset it, or pass --%s", unknown[i], name, flag))
		}
	}
	return nil
}

// misspells reports whether a variable is that of a flag with one slip, or with a longer word, as in KAHUNA_ADDRESS.
// These names are too short for text.Closest.
func misspells(variable, flag string) bool {
	word := strings.ToLower(variable[len(config.EnvPrefix):])
	isLonger := strings.HasPrefix(word, flag) && !strings.Contains(word, "_")
	return isLonger || smetrics.WagnerFischer(word, flag, 1, 1, 2) <= len(flag)/2
}
