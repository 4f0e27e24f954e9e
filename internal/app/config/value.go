package config

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"

	"kahuna/internal/base/text"
)

// value parses and formats one field of a Config.
type value interface {
	parse(text string) error
	plain() string   // the current value in the form that parse accepts
	allowed() string // completes "must be ..."
}

// notAllowed returns the error for an invalid value.
func notAllowed(value, allowed string) error {
	return fmt.Errorf("%s is not allowed, it must be %s", value, allowed)
}

func refuse(v value, got string) error { return notAllowed(quote(got), v.allowed()) }

func quote(got string) string { return strconv.Quote(text.HideCredentials(got)) }

// number is an integer in [min, max].
type number struct {
	min, max int64
	set      func(int64)
	get      func() int64
	unit     *unit // nil for a count
	auto     bool  // 0 is also allowed, and selects a value automatically
}

// integer binds a count, or a size if the setting's key contains "-bytes".
func integer[T int | int64 | uint64](p *T, min, max int64) number {
	return number{min: min, max: max, set: func(n int64) { *p = T(n) }, get: func() int64 { return int64(*p) }}
}

// wholeMilliseconds binds a duration that is kept as a number of milliseconds.
func wholeMilliseconds(p *int64, min, max time.Duration) number {
	v := integer(p, min.Milliseconds(), max.Milliseconds())
	v.unit = millisecondUnit
	return v
}

// milliseconds binds a duration. A number without a unit is milliseconds.
func milliseconds(p *time.Duration, min, max time.Duration) number {
	return number{min: min.Milliseconds(), max: max.Milliseconds(), unit: millisecondUnit,
		set: func(n int64) { *p = time.Duration(n) * time.Millisecond }, get: func() int64 { return p.Milliseconds() }}
}

// secondsOrOff binds a duration that is given in seconds, as in Redis. It is negative for the value 0.
func secondsOrOff(p *time.Duration, most int64) number {
	return number{max: most, get: func() int64 { return int64(*p / time.Second) },
		set: func(n int64) { *p = cmp.Or(time.Duration(n)*time.Second, -1) }}
}

func sizeOrAuto(p *int64, min, max int64) number {
	v := integer(p, min, max)
	v.auto = true
	return v
}

func (v number) parse(text string) error {
	n, err := parseNumber(unquote(text), v.unit)
	if errors.Is(err, errSeparator) {
		return fmt.Errorf("%q is ambiguous; %w", text, err)
	}
	if err != nil || (n < v.min || n > v.max) && !(v.auto && n == 0) {
		return refuse(v, text)
	}
	v.set(n)
	return nil
}

func (v number) plain() string { return strconv.FormatInt(v.get(), 10) }

func (v number) allowed() string {
	s := fmt.Sprintf("a whole number from %d to %d", v.min, v.max)
	if v.auto {
		s = "0 or " + s
	}
	if v.unit != nil {
		s += ", or the same with a unit, as in " + v.unit.example
	}
	return s
}

// toggle is a boolean.
type toggle struct{ p *bool }

func boolean(p *bool) value { return toggle{p} }

func (v toggle) parse(text string) error {
	b, ok := ParseBool(text)
	if !ok {
		return refuse(v, text)
	}
	*v.p = b
	return nil
}

func (v toggle) plain() string   { return strconv.FormatBool(*v.p) }
func (v toggle) allowed() string { return "true or false" }

// stringValue is a string that check accepts.
type stringValue struct {
	p     *string
	check func(string) bool
	what  string
	quiet bool // the value is secret and never printed
	// clean converts the text to its usual form before check sees it. nil selects unquote.
	clean func(string) (string, error)
}

func path(p *string) value {
	return stringValue{p: p, check: func(s string) bool { return s != "" }, what: "a path", clean: CleanPath}
}

// secretBytesMax bounds a password, so that it fits the request limit of an unauthenticated client.
const secretBytesMax = 512

// secret binds a string that is never printed. KEY-file reads it from a file.
func secret(p *string) value {
	return stringValue{p: p, quiet: true, what: fmt.Sprintf("a string of up to %d bytes", secretBytesMax),
		check: func(s string) bool { return len(s) <= secretBytesMax }, clean: trimLineBreaks}
}

func trimLineBreaks(s string) (string, error) {
	trimmed := strings.TrimRight(s, "\r\n")
	if trimmed == "" && s != "" {
		return "", errors.New("it is only a line break")
	}
	return trimmed, nil
}

// filePath binds an optional path.
func filePath(p *string) value {
	return stringValue{p: p, check: anyText, what: "a path, or empty", clean: CleanPath}
}

func host(p *string) value {
	return stringValue{p: p, check: func(s string) bool { return s == "" || isHost(s) }, clean: cleanHost,
		what: "a host name or an address without a port, or empty"}
}

var hostName = regexp.MustCompile(`^[\w.-]{1,253}$`)

func isHost(s string) bool {
	_, err := netip.ParseAddr(s)
	return err == nil || hostName.MatchString(s)
}

func cleanHost(s string) (string, error) {
	s = unquote(s)
	if isAddress(s) {
		return "", errors.New("the host must not have a port; set advertise-port, advertise-cluster-port or advertise-peer-port")
	}
	return strings.Trim(s, "[]"), nil
}

// nodeNameBytesMax is the limit of DNS labels, as most node names are host names.
const nodeNameBytesMax = 63

func nodeName(p *string) value {
	return stringValue{p: p, check: isNodeName, what: fmt.Sprintf("up to %d letters, digits, '.', '_' or '-'", nodeNameBytesMax)}
}

var isNodeName = regexp.MustCompile(fmt.Sprintf(`^[\w.-]{0,%d}$`, nodeNameBytesMax)).MatchString

func eventClasses(p *string) value {
	return stringValue{p: p, check: func(s string) bool { return strings.Trim(s, "Ag$lshzxeKEtmdn") == "" }, what: "letters of Ag$lshzxeKEtmdn"}
}

func address(p *string) value {
	return stringValue{p: p, check: isAddress, what: "HOST:PORT (an empty HOST: all interfaces; PORT 0: any free one)"}
}

func optionalAddress(p *string) value {
	return stringValue{p: p, check: func(s string) bool { return s == "" || isAddress(s) }, what: address(p).allowed() + ", or empty"}
}

func isAddress(s string) bool {
	_, port, err := net.SplitHostPort(s)
	if err != nil {
		return false
	}
	_, err = strconv.ParseUint(port, 10, 16)
	return err == nil
}

func choice(p *string, of ...string) value {
	return stringValue{p: p, check: func(s string) bool { return slices.Contains(of, s) }, what: "one of " + strings.Join(of, ", "),
		clean: func(s string) (string, error) { return cleanChoice(s, of) }}
}

// synonyms are other words for choices, mostly Redis's log levels.
var synonyms = map[string]string{
	"warning": "warn", "notice": "info", "verbose": "debug", "true": "yes", "on": "yes", "false": "no", "off": "no",
}

func cleanChoice(s string, of []string) (string, error) {
	word := strings.ToLower(unquote(s))
	for _, candidate := range []string{word, synonyms[word]} {
		if slices.Contains(of, candidate) {
			return candidate, nil
		}
	}
	if near := text.Closest(word, of); near != "" {
		return "", fmt.Errorf("it must be one of %s; did you mean %s?", strings.Join(of, ", "), near)
	}
	return s, nil
}

func (v stringValue) parse(typed string) (err error) {
	s, shown := unquote(typed), quote(typed)
	if v.quiet {
		shown = "this value"
	}
	if v.clean != nil {
		if s, err = v.clean(typed); err != nil {
			return fmt.Errorf("%s is not allowed: %w", shown, err)
		}
	}
	if !v.check(s) {
		return notAllowed(shown, v.allowed())
	}
	*v.p = s
	return nil
}

// Hidden is the text of a secret that is set.
const Hidden = "(hidden)"

func (v stringValue) plain() string {
	if v.quiet && *v.p != "" {
		return Hidden
	}
	return *v.p
}

func (v stringValue) allowed() string { return v.what }

// list holds peer addresses. Commas or white space separate them, and the file also takes an array.
type list struct{ p *[]string }

func addresses(p *[]string) value { return list{p} }

// bracketedHost matches a list that starts with an IPv6 address, which is not an array.
var bracketedHost = regexp.MustCompile(`^\[[^\[\]]*\].`)

// defaultPeerPort completes an address without a port.
const defaultPeerPort = "6381"

func (v list) parse(typed string) error {
	s := unquote(typed)
	if len(s) > 1 && s[0] == '[' && s[len(s)-1] == ']' && !bracketedHost.MatchString(s) { // an array, as templates print it
		s = s[1 : len(s)-1]
	}
	var all []string
	for _, item := range strings.FieldsFunc(s, func(r rune) bool { return r == ',' || unicode.IsSpace(r) }) {
		item = unquote(item)
		if bare := strings.Trim(item, "[]"); isHost(bare) && strings.Trim(bare, "0123456789") != "" {
			item = net.JoinHostPort(bare, defaultPeerPort)
		}
		if host, port, _ := net.SplitHostPort(item); !isAddress(item) || !isHost(host) || port == "0" {
			return refuse(v, typed)
		}
		all = append(all, item)
	}
	// A template that yields no address must not make the node create a cluster.
	if len(all) == 0 && unquote(typed) != "[]" {
		return refuse(v, typed)
	}
	*v.p = all
	return nil
}

func (v list) plain() string { return strings.Join(*v.p, ",") }

func (v list) allowed() string {
	return "HOST:PORT addresses, separated by commas or as an array; the default PORT is " + defaultPeerPort
}
