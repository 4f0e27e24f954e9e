package cli

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"net/url"
	"regexp"
	"strings"

	"kahuna/internal/base/text"
)

// access holds the parts of a URL other than its address.
type access struct {
	user, password string
	tls            bool
	db             string // empty if the URL has none
}

// defaultClientPort completes an address without a port.
const defaultClientPort = "6379"

// urlStart matches a scheme at the start of a list item.
var urlStart = regexp.MustCompile(`(?:^|[,\s])\s*[A-Za-z]+://`)

// urlDatabase matches the path of a URL in a list, and what follows it.
var urlDatabase = regexp.MustCompile(`/\d+(\s*$|[,\s]+[A-Za-z]+://)`)

// parseAddresses parses a comma-separated list of HOST[:PORT] addresses and redis:// or rediss://
// URLs. All URLs must have the same access. An error never contains a part of a URL, because a
// malformed one can have its password anywhere.
func parseAddresses(list string) (addrs []string, a access, err error) {
	starts := append(urlStart.FindAllStringIndex(list, -1), []int{len(list)})
	plain := list[:starts[0][0]]
	if strings.Contains(plain, "@") {
		return nil, a, fmt.Errorf("%q is not HOST:PORT; write redis://USER:PASSWORD@HOST:PORT", text.HideCredentials(plain))
	}
	if addrs, err = parseHosts(plain); err != nil {
		return nil, a, err
	}
	for i, start := range starts[:len(starts)-1] {
		more, theirs, err := parseURL(strings.Trim(list[start[0]:starts[i+1][0]], ", \t\r\n"))
		if err != nil {
			return nil, a, err
		}
		if i > 0 && theirs != a {
			return nil, a, errors.New("the URLs differ in scheme, user, password or database; make them the same")
		}
		addrs, a = append(addrs, more...), theirs
	}
	return addrs, a, nil
}

// parseURL parses redis[s]://[[USER]:PASSWORD@]HOST[:PORT][,HOST...][/DB].
func parseURL(s string) (addrs []string, a access, err error) {
	const form = "write redis://USER:PASSWORD@HOST:PORT/DB, or rediss:// for TLS"
	scheme, rest, _ := strings.Cut(s, "://")
	if a.tls = strings.EqualFold(scheme, "rediss"); !a.tls && !strings.EqualFold(scheme, "redis") {
		return nil, a, fmt.Errorf("the scheme %q is not supported; %s", scheme, form)
	}
	if at := strings.LastIndex(rest, "@"); at >= 0 {
		user, password, _ := strings.Cut(rest[:at], ":")
		var userErr error
		a.user, userErr = url.PathUnescape(user)
		if a.password, err = url.PathUnescape(password); err != nil || userErr != nil {
			return nil, a, errors.New("the URL's user or password has an invalid escape; write % as %25")
		}
		rest = rest[at+1:]
	}
	if strings.ContainsAny(rest, "?#") {
		return nil, a, errors.New("the URL has options, which are not supported; use flags such as --tls-ca and --timeout")
	}
	hosts, db, _ := strings.Cut(rest, "/")
	if addrs, err = parseHosts(hosts); err != nil || len(addrs) == 0 {
		return nil, a, errors.New("the URL has no valid host and port; " + form)
	}
	if a.db = db; strings.Trim(db, "0123456789") != "" {
		return nil, a, errors.New("the URL's path is not a database number; " + form)
	}
	return addrs, a, nil
}

var hostName = regexp.MustCompile(`^[\w.-]*[A-Za-z][\w.-]*$`)

func parseHosts(list string) (addrs []string, err error) {
	for _, addr := range strings.Fields(strings.ReplaceAll(list, ",", " ")) {
		host := strings.Trim(addr, "[]")
		if _, err := netip.ParseAddr(host); err == nil || hostName.MatchString(host) {
			addr = net.JoinHostPort(host, defaultClientPort)
		}
		host, port, _ := net.SplitHostPort(addr) // An empty host would select this machine.
		if _, err := net.LookupPort("tcp", port); err != nil || port == "" || host == "" {
			return nil, fmt.Errorf("%q is not HOST, HOST:PORT or a redis:// URL", addr)
		}
		addrs = append(addrs, addr)
	}
	return addrs, nil
}
