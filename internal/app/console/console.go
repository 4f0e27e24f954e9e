// Package console serves the web console under /ui/ of the admin port.
//
// The console is a client of package commands: every request opens a session as the logged-in user
// and sends commands, so ACLs and the audit log apply as on a client port. Pages are rendered on the
// server. One script fetches the current page again periodically and updates what has changed.
//
// Names and values reach a page only through html/template, and through the template function
// "show" if they may contain bytes that are not text.
package console

import (
	"bytes"
	"context"
	"crypto/sha256"
	"embed"
	"fmt"
	"net/http"
	"sync"
	"time"

	"github.com/rs/zerolog"

	"kahuna/commands"
	"kahuna/internal/base/memory"
)

//go:embed templates static
var files embed.FS

const (
	// requestsMax is the number of pages that are built at the same time. Others wait.
	requestsMax = 8
	// formBytesMax limits the body of a POST.
	formBytesMax = 16 << 10
)

// contentPolicy allows only the console's own files, and no inline script or style.
const contentPolicy = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; " +
	"form-action 'self'; base-uri 'none'; frame-ancestors 'none'"

// Options configures a Console.
type Options struct {
	Commands *commands.Handler
	// Memory accounts for replies. It may be nil.
	Memory   *memory.Pool
	NodeID   string
	NodeName string
	Log      zerolog.Logger
	// RequireTLS refuses plain requests from other hosts, so that no password crosses the network unencrypted.
	RequireTLS bool
	// NeedsPassword refuses the users that have no password, also an open default user.
	NeedsPassword bool
}

// Console is an http.Handler for the paths below /ui/.
type Console struct {
	options Options
	logins  *logins
	rates   rates
	notices sync.Map      // the results of actions that no page has shown yet, by the parameter "done"
	slots   chan struct{} // holds one element for each page that is being built
	routes  http.Handler

	// running is locked for reading by each request, and closed ends their commands.
	running sync.RWMutex
	closed  context.Context
	close   context.CancelFunc
}

// New returns a Console. The caller must close it before the node.
func New(o Options) *Console {
	c := &Console{options: o, logins: newLogins(o.NodeID), slots: make(chan struct{}, requestsMax)}
	c.closed, c.close = context.WithCancel(context.Background())
	mux := http.NewServeMux()
	for pattern, p := range pages {
		mux.Handle(pattern, c.handler(p))
	}
	mux.HandleFunc("GET /ui/static/{name}", serveStatic)
	c.routes = http.NewCrossOriginProtection().Handler(mux)
	return c
}

// Close cancels the commands of running requests and waits for them. Later requests are refused.
func (c *Console) Close() {
	c.close()
	c.running.Lock()
	defer c.running.Unlock()
}

// page is a route.
type page struct {
	section  string // the item of the navigation
	template string
	// build runs the commands and returns the template's data. After an error the template shows
	// the error, and data must be enough for the page's forms.
	build func(r *request) (data any, err error)
	// public pages need no login.
	public bool
}

var pages = map[string]page{
	"GET /ui/{$}":          {section: "overview", template: "overview", build: overviewPage},
	"GET /ui/partitions":   {section: "overview", template: "partitions", build: partitionsPage},
	"GET /ui/locks":        {section: "locks", template: "locks", build: locksPage},
	"GET /ui/locks/lock":   {section: "locks", template: "lock", build: lockPage},
	"GET /ui/locks/leases": {section: "locks", template: "leases", build: leasesPage},
	"GET /ui/locks/lease":  {section: "locks", template: "lease", build: leasePage},
	"GET /ui/keys":         {section: "keys", template: "keys", build: keysPage},
	"GET /ui/keys/key":     {section: "keys", template: "key", build: keyPage},
	"GET /ui/keys/changes": {section: "keys", template: "changes", build: changesPage},
	"GET /ui/keys/usage":   {section: "keys", template: "usage", build: usagePage},
	"GET /ui/sequences":    {section: "sequences", template: "sequences", build: sequencesPage},
	"GET /ui/operations":   {section: "operations", template: "operations", build: operationsPage},

	"GET /ui/locks/break":        {section: "locks", template: "confirm", build: confirm(breakLock)},
	"POST /ui/locks/break":       {section: "locks", template: "confirm", build: perform(breakLock)},
	"GET /ui/operations/drain":   {section: "operations", template: "confirm", build: confirm(drainNode)},
	"POST /ui/operations/drain":  {section: "operations", template: "confirm", build: perform(drainNode)},
	"GET /ui/operations/backup":  {section: "operations", template: "confirm", build: confirm(startBackup)},
	"POST /ui/operations/backup": {section: "operations", template: "confirm", build: perform(startBackup)},

	"GET /ui/login":   {template: "login", build: loginPage, public: true},
	"POST /ui/login":  {template: "login", build: logIn, public: true},
	"POST /ui/logout": {template: "message", build: logOut, public: true},
	"GET /ui/":        {template: "message", build: notFound},
}

func notFound(*request) (any, error) {
	return nil, &problem{Status: http.StatusNotFound, Title: "There is no such page", Hint: "Choose a section above."}
}

// ServeHTTP implements http.Handler.
func (c *Console) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	h := w.Header()
	h.Set("Content-Security-Policy", contentPolicy)
	h.Set("X-Content-Type-Options", "nosniff")
	h.Set("Referrer-Policy", "same-origin")
	h.Set("Cross-Origin-Resource-Policy", "same-origin")
	h.Set("Cache-Control", "no-store")
	r.Body = http.MaxBytesReader(w, r.Body, formBytesMax)
	c.routes.ServeHTTP(w, r)
}

func (c *Console) handler(p page) http.HandlerFunc {
	return func(w http.ResponseWriter, req *http.Request) {
		req.ParseForm() // A slow client must not delay Close. A malformed form lacks its token.
		ctx, cancel := context.WithCancel(req.Context())
		defer cancel()
		defer context.AfterFunc(c.closed, cancel)()
		r := &request{console: c, w: w, http: req.WithContext(ctx), query: req.URL.Query(),
			Section: p.section, Node: c.options.NodeName, Now: time.Now()}
		data, err := c.build(r, p)
		r.render(p.template, data, err)
	}
}

// build does the part of a request that uses the node.
func (c *Console) build(r *request, p page) (data any, err error) {
	c.running.RLock()
	defer c.running.RUnlock()
	if c.closed.Err() != nil {
		return nil, &problem{Status: http.StatusServiceUnavailable, Title: "This node is stopping"}
	}
	if err := r.admit(p.public); err != nil {
		return nil, err
	}
	// Failed logins are delayed and must not block other users. The overview must not queue behind
	// pages that wait for a majority.
	if !p.public && p.section != "overview" {
		select {
		case c.slots <- struct{}{}:
			defer func() { <-c.slots }()
		case <-r.http.Context().Done():
			return nil, r.http.Context().Err()
		}
	}
	defer r.close()
	r.scopeErr = r.parseScope()
	data, err = p.build(r)
	if !p.public {
		r.live()
	}
	return data, err
}

func serveStatic(w http.ResponseWriter, r *http.Request) {
	name := r.PathValue("name")
	content, err := files.ReadFile("static/" + name)
	if err != nil {
		http.NotFound(w, r)
		return
	}
	w.Header().Set("Cache-Control", "no-cache")
	w.Header().Set("ETag", fmt.Sprintf(`"%.12x"`, sha256.Sum256(content)))
	http.ServeContent(w, r, name, time.Time{}, bytes.NewReader(content))
}
