package cli

import (
	"fmt"
	"slices"
	"strings"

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

// checkEmptyVariables refuses an empty variable for the address, the database or the user, unless a flag or the URL
// overrides it.
func (c *invocation) checkEmptyVariables(url access) error {
	inURL := map[string]bool{"db": url.db != "", "user": url.user != ""}
	for _, flag := range []string{"addr", "db", "user"} {
		name := config.EnvName(flag)
		exists := slices.ContainsFunc(c.environ, func(entry string) bool { return strings.HasPrefix(entry, name+"=") })
		overridden := c.IsSet(flag) || c.overrides(flag) || inURL[flag]
		if exists && !overridden && isBlank(c.getenv(name)) {
			return usage(fmt.Errorf("%s is empty; give it a value, or unset it to use the default", name))
		}
	}
	return nil
}
