package console

import (
	"errors"
	"fmt"
	"net/http"
	"strings"
)

// problem is an error as a page shows it.
type problem struct {
	Status int // of the HTTP response
	Title  string
	Detail string // the server's error reply, if any
	Hint   string
}

func (p *problem) Error() string { return p.Title }

// redirect is an error that sends the browser to a URL.
type redirect string

func (r redirect) Error() string { return "redirect to " + string(r) }

func badInput(format string, args ...any) error {
	return &problem{Status: http.StatusBadRequest, Title: "The request is not valid", Detail: fmt.Sprintf(format, args...)}
}

var unavailable = problem{
	Status: http.StatusServiceUnavailable, Title: "The cluster cannot serve this now",
	Hint: "The overview shows which nodes and partitions are affected.",
}

// problems maps the prefixes of error replies.
var problems = map[string]problem{
	"NOPERM": {Status: http.StatusForbidden, Title: "You do not have permission for this",
		Hint: "An administrator can grant it with ACL SETUSER."},
	"NOAUTH":      {Status: http.StatusUnauthorized, Title: "Your login has ended", Hint: "Reload the page to log in again."},
	"WRONGPASS":   {Status: http.StatusUnauthorized, Title: "The user name or password is wrong, or the user is disabled"},
	"CLUSTERDOWN": unavailable,
	"TRYAGAIN":    unavailable,
	"LOADING":     unavailable,
	"UNCERTAIN": {Status: http.StatusGatewayTimeout, Title: "The outcome is unknown",
		Hint: "The action may have taken effect. Check the current state before you repeat it."},
}

// problemOf describes an error for a page. It returns nil for nil.
func problemOf(err error) *problem {
	if err == nil {
		return nil
	}
	if p, ok := errors.AsType[*problem](err); ok {
		return p
	}
	prefix, _, _ := strings.Cut(err.Error(), " ")
	p, known := problems[prefix]
	switch {
	case isCollected(err):
		p = problem{Status: http.StatusGone, Title: "The history of that time was collected", Hint: "Enter a later time."}
	case !known:
		p = problem{Status: http.StatusBadRequest, Title: "The server refused the request"}
	}
	p.Detail = err.Error()
	return &p
}
