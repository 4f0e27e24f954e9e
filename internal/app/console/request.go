package console

import (
	"cmp"
	"fmt"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"kahuna/internal/app/config"
	"kahuna/internal/cluster/status/health"
	"kahuna/internal/op"
)

// request is the state of one HTTP request. Templates see its exported fields and methods.
type request struct {
	console *Console
	w       http.ResponseWriter
	http    *http.Request
	query   url.Values
	login   *login // nil for the default user without a password, and on public pages
	conn    *conn  // nil before the first command
	refresh time.Duration
	static  bool          // The page is too costly to refresh itself.
	busy    time.Duration // spent in commands
	// scopeErr reports an invalid time, or a database that cannot be selected. Every command fails
	// with it, so that the page still shows its form.
	scopeErr error

	Title, Section string
	Node, User     string
	LoggedIn       bool
	LoginEnded     string // why the login in the request's cookie has ended, or ""
	CSRF           string
	Now            time.Time
	DB             int
	// AsOf is the argument of ASOF, or "" for the present. It is never relative, so links show the
	// same moment later.
	AsOf     string
	AsOfTime time.Time
	// OtherNodes are the running nodes besides this one, if the page has read the status.
	OtherNodes []health.Node

	Data    any
	Problem *problem
}

func (r *request) close() {
	if r.conn != nil {
		r.conn.session.Close()
		r.conn.w.Release()
		r.conn.memory.Close()
	}
}

// Param returns a query parameter.
func (r *request) Param(name string) string { return r.query.Get(name) }

// number returns a parameter that counts something, or 0 if it is absent or invalid.
func (r *request) number(name string) int {
	n, _ := strconv.ParseUint(r.Param(name), 10, 31)
	return int(n)
}

// parseScope reads the name, the database and the time that a page shows.
func (r *request) parseScope() error {
	if param := r.Param("field"); param != "" { // A form names its parameter that has the format of fieldText.
		typed := r.Param(param)
		if param == "prefix" {
			typed = strings.TrimRight(typed, " ")
		}
		r.query.Set(param, parseField(typed))
		r.query.Del("field")
	}
	r.query.Set("q", strings.TrimSpace(r.Param("q")))
	db, err := strconv.Atoi(cmp.Or(r.Param("db"), "0"))
	if err != nil || db < 0 || db >= op.Databases {
		return badInput("%q is not a database; use 0 to %d", r.Param("db"), op.Databases-1)
	}
	r.DB = db
	r.AsOf, r.AsOfTime, err = parseAsOf(r.Param("asof"), r.Now)
	// A time that a page has printed must include the revision that was written in its millisecond.
	if r.AsOf != "" && strings.Contains(r.Param("asof"), formatPrecise(r.AsOfTime)) {
		r.AsOf = fmt.Sprint(uint64(op.FromUnixMilli(r.AsOfTime.UnixMilli()+1) - 1))
	}
	return err
}

// parseAsOf accepts the forms of the command line, and also times without a zone or date. Those are
// in UTC like all times that the console shows, and refer to the last 24 hours. arg is "" for the present.
func parseAsOf(typed string, now time.Time) (arg string, at time.Time, err error) {
	typed = strings.TrimSuffix(strings.TrimSpace(typed), " UTC")
	if typed == "" || strings.EqualFold(typed, "now") {
		return "", at, nil
	}
	for _, layout := range []string{"15:04", "15:04:05"} {
		if t, err := time.Parse(layout, typed); err == nil {
			const day = 24 * time.Hour
			if at = now.Truncate(day).Add(t.Sub(t.Truncate(day))); at.After(now) {
				at = at.Add(-day)
			}
			return strconv.FormatInt(at.UnixMilli(), 10), at, nil
		}
	}
	if arg, err = config.ParseTime(typed); err != nil {
		if arg, err = config.ParseTime(typed + "Z"); err != nil {
			return "", at, badInput("%q is not a time; use a form like -5m, 03:12 or 2026-01-02 03:12:45", typed)
		}
	}
	n, _ := strconv.ParseInt(arg, 10, 64) // ParseTime returns a number
	switch {
	case n < 0:
		at = time.UnixMilli(max(now.UnixMilli()+n, op.EpochUnixMilli))
		return strconv.FormatInt(at.UnixMilli(), 10), at, nil
	case n < 1e10:
		return arg, time.Unix(n, 0), nil
	case n < 1<<44:
		return arg, time.UnixMilli(n), nil
	}
	return arg, timeOf(n), nil
}

// TimeField returns a parameter that holds a time as a form shows it, with a date in place of a number.
func (r *request) TimeField(name string) string {
	if arg, at, _ := parseAsOf(r.Param(name), r.Now); arg == r.Param(name) && at.Unix() > 0 {
		return formatPrecise(at)
	}
	return r.Param(name)
}

// Refused reports whether the page is the response to a form that has failed.
func (r *request) Refused() bool { return r.Problem != nil && r.http.Method == http.MethodPost }

// timeOf returns the time of a cluster timestamp.
func timeOf(timestamp int64) time.Time { return time.UnixMilli(op.Timestamp(timestamp).UnixMilli()) }

// withAsOf appends the ASOF option to a command if the page shows the past.
func (r *request) withAsOf(args ...string) []string {
	if r.AsOf != "" {
		return append(args, "ASOF", r.AsOf)
	}
	return args
}

// Link returns the URL of a page in the same database and at the same time. params alternates names
// and values, and may override both. Empty values are left out.
func (r *request) Link(path string, params ...any) string {
	q := url.Values{"db": {strconv.Itoa(r.DB)}, "asof": {r.AsOf}}
	for i := 0; i+1 < len(params); i += 2 {
		q.Set(fmt.Sprint(params[i]), fmt.Sprint(params[i+1]))
	}
	for name := range q {
		if v := q.Get(name); v == "" || v == "0" && name == "db" {
			q.Del(name)
		}
	}
	if len(q) == 0 {
		return path
	}
	return path + "?" + q.Encode()
}

// With returns the URL of this page with some parameters changed, as for Link.
func (r *request) With(params ...any) string {
	var kept []any
	for name := range r.query {
		if name != "asof" && name != "done" {
			kept = append(kept, name, r.Param(name))
		}
	}
	return r.Link(r.http.URL.Path, append(kept, params...)...)
}

// Databases returns the numbers of all databases.
func (r *request) Databases() (all []int) {
	for db := range op.Databases {
		all = append(all, db)
	}
	return all
}

// Limits of the interval at which a live page is fetched again.
const (
	refreshMin = 2 * time.Second
	refreshMax = time.Minute
	// refreshFactor is the ratio of that interval to the time that the page's commands took. It
	// keeps the cost of an open page below 2% of a core, however much data it has to search.
	refreshFactor = 120
)

// live makes the page refresh itself, unless it is static or shows the past.
func (r *request) live() {
	if r.AsOf == "" && !r.static {
		r.refresh = max(r.refresh, min(max(refreshMin, refreshFactor*r.busy), refreshMax))
	}
}

// RefreshMilli returns the interval at which the script fetches the page again, or 0.
func (r *request) RefreshMilli() int64 { return r.refresh.Milliseconds() }
