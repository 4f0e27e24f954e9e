package cli

import (
	"flag"
	"slices"
	"strconv"
	"strings"

	"github.com/urfave/cli/v2"

	"kahuna/internal/app/config"
	"kahuna/internal/base/text"
)

// normalize rewrites the forms of a command line that package flag does not accept.
func normalize(args []string) []string {
	if len(args) > 2 && args[1] == "server" {
		return append(args[:2:2], normalizeSettings(args[2:])...)
	}
	args = moveConnectionFlags(args)
	if len(args) > 2 && args[1] == "cli" {
		return append(args[:2:2], normalizeSend(args[2:])...)
	}
	return args
}

// moveConnectionFlags moves the connection flags before the subcommand behind it.
func moveConnectionFlags(args []string) []string {
	end := 1
	for end < len(args) && strings.HasPrefix(args[end], "-") {
		name, _, hasValue := strings.Cut(strings.TrimLeft(args[end], "-"), "=")
		if !slices.Contains(flagNames(clientFlags()), name) {
			return args
		}
		if end++; !hasValue && name != "tls" {
			end++
		}
	}
	if end >= len(args) {
		return args
	}
	at := end + 1
	if (args[end] == "kv" || args[end] == "seq") && at < len(args) {
		at++
	}
	return slices.Concat(args[:1], args[end:at], args[1:end], args[at:])
}

// normalizeSettings gives each flag of a setting its usual spelling, and each boolean the form
// --key=true or --key=false.
func normalizeSettings(args []string) (out []string) {
	known := config.ByKey()
	for i := 0; i < len(args); i++ {
		name, value, hasValue := strings.Cut(strings.TrimLeft(args[i], "-"), "=")
		key := config.Canonical(name)
		s, isSetting := known[key]
		if !isSetting || !strings.HasPrefix(args[i], "-") {
			out = append(out, args[i])
			continue
		}
		if !hasValue && i+1 < len(args) {
			if _, isBool := config.ParseBool(args[i+1]); isBool || !s.Switch() {
				i++
				value, hasValue = args[i], true
			}
		}
		if b, ok := config.ParseBool(value); ok && s.Switch() {
			value = strconv.FormatBool(b)
		}
		if hasValue {
			key += "=" + value
		}
		out = append(out, "--"+key)
	}
	return out
}

// decimalValue is the value of an integer flag that ignores leading zeros.
type decimalValue struct{ flag.Getter }

func (v decimalValue) Set(typed string) error { return v.Getter.Set(config.TrimLeadingZeros(typed)) }

// readAsDecimal makes f, if it is an integer flag, read 010 as ten. Package flag would read it as octal.
func readAsDecimal(f *flag.Flag) {
	value, ok := f.Value.(flag.Getter)
	if !ok {
		return
	}
	switch value.Get().(type) {
	case int, int64, uint, uint64:
		f.Value = decimalValue{value}
	}
}

func flagNames(flags []cli.Flag) (names []string) {
	for _, f := range flags {
		names = append(names, f.Names()[0])
	}
	return names
}

func commandNames(commands []*cli.Command) (names []string) {
	for _, c := range commands {
		names = append(names, c.Name)
	}
	return names
}

// suggestFlag returns a hint for an undefined flag of the current command, or "".
func suggestFlag(c *cli.Context, name string) string {
	known := flagNames(c.Command.Flags)
	near := text.Closest(name, known)
	if key := config.Closest(name); slices.Contains(known, key) {
		near = key
	}
	if near == "" {
		return ""
	}
	return " (did you mean --" + near + "?)"
}

// suggestCommand returns a hint for an unknown subcommand, or "".
func suggestCommand(name string, commands []*cli.Command) string {
	near := text.Closest(name, commandNames(commands))
	if near != "" {
		return " (did you mean " + near + "?)"
	}
	return ""
}
