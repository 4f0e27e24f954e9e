package console

import (
	"cmp"
	"crypto/hmac"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"kahuna/internal/app/admin"
	"kahuna/internal/base/glob"
	"kahuna/internal/redis/acl"
)

// admit decides whether the request may be served, and as which user. It returns a *problem or a
// redirect.
func (r *request) admit(public bool) error {
	users := r.console.options.Commands.Auth()
	if !users.KnowsUsers() {
		return &problem{Status: http.StatusServiceUnavailable, Title: "This node has not joined a cluster yet",
			Hint: "Its log and /readyz say what it is waiting for."}
	}
	if users.CheckPassword() != nil {
		return &problem{Status: http.StatusForbidden, Title: "This node has no password, but its cluster has one",
			Hint: "Set requirepass or requirepass-file as on the other nodes."}
	}
	open := users.Users.Default().User().Open() && !r.console.options.NeedsPassword
	if open && !admin.IsLocal(r.http) {
		return &problem{Status: http.StatusForbidden, Title: "The console is available only on this node's host",
			Hint: "The default user has no password, so the console serves only direct requests from a loopback address to " +
				"localhost. Set requirepass, or create users and disable the default user, to allow other clients."}
	}
	if r.console.options.RequireTLS && r.exposed() {
		return &problem{Status: http.StatusForbidden, Title: "The console needs HTTPS",
			Hint: "This node has listen-tls, so it takes no password in plain text from another host. Set admin-listen-tls, " +
				"use a proxy that sends X-Forwarded-Proto: https, or open the console as localhost."}
	}
	r.login, r.LoginEnded = r.console.logins.find(r.http, r.Now)
	r.CSRF = r.console.logins.formToken(r.login)
	hasToken := hmac.Equal([]byte(r.http.PostForm.Get("csrf")), []byte(r.CSRF))
	// A tab from an earlier login can still log in and out. CrossOriginProtection has checked the origin.
	needsToken := !public || r.http.Header.Get("Origin") == ""
	if r.http.Method == http.MethodPost && needsToken && !hasToken {
		return &problem{Status: http.StatusForbidden, Title: "The form has expired",
			Hint: "Nothing was changed. Go back, reload the page and submit the form again."}
	}
	switch {
	case r.login != nil:
		r.User, r.LoggedIn = r.login.user.Name(), true
	case open:
		r.User = acl.Default
	case !public:
		return redirect("/ui/login?next=" + url.QueryEscape(r.http.URL.RequestURI()))
	}
	return nil
}

// user returns the user as whom the request runs its commands.
func (r *request) user() *acl.Entry {
	if r.login != nil {
		return r.login.user
	}
	return r.console.options.Commands.Auth().Users.Default()
}

// May reports whether the user has permission for a command.
func (r *request) May(args ...string) bool { return r.console.options.Commands.Permits(r.user(), args) }

// Restricted reports whether there are names that the user may not read.
func (r *request) Restricted() bool { return !r.user().User().MayReadAll(nil) }

// Administers reports whether the user sees the leases and snapshot holds of other users.
func (r *request) Administers() bool { return r.May("BACKUP", "TO", "path") }

// Readable returns the patterns of the names that the user may read, each with its literal prefix.
func (r *request) Readable() (all []folder) {
	user := r.user().User()
	if user == nil {
		return nil
	}
	own, selectors := user.Rights()
	for _, rights := range slices.Insert(selectors, 0, own) {
		for rule := range strings.FieldsSeq(rights.Keys) {
			if access, pattern, _ := strings.Cut(rule, "~"); access != "%W" {
				all = append(all, folder{pattern, string(glob.Prefix([]byte(pattern)))})
			}
		}
	}
	return all
}

// prefix returns the parameter "prefix". Without it, a user with one pattern starts at that pattern's prefix.
func (r *request) prefix() string {
	if readable := r.Readable(); r.Param("prefix") == "" && len(readable) == 1 {
		return readable[0].Prefix
	}
	return r.Param("prefix")
}

// navItem is a link of the navigation.
type navItem struct {
	Section, Label, Path string
	// needs has the commands of which the user must be permitted one. The first page of the section
	// shows nothing without them. It is empty if the rights depend on the names.
	needs []string
}

var navItems = []navItem{
	{"overview", "Overview", "/ui/", []string{"CLUSTER STATUS"}},
	{"locks", "Locks", "/ui/locks", nil},
	{"keys", "Keys", "/ui/keys", nil},
	{"sequences", "Sequences", "/ui/sequences", nil},
	{"operations", "Operations", "/ui/operations", []string{"CLUSTER STATUS", "BACKUP STATUS", "SNAPSHOT LIST", "SLOWLOG GET", "CLIENT LIST"}},
}

// Navigation returns the sections that have something to show to the user.
func (r *request) Navigation() []navItem {
	permitted := func(command string) bool { return r.May(strings.Fields(command)...) }
	return slices.DeleteFunc(slices.Clone(navItems), func(item navItem) bool {
		return len(item.needs) > 0 && !slices.ContainsFunc(item.needs, permitted)
	})
}

type loginForm struct {
	Name, Next    string
	Plaintext     bool // the password would cross the network unencrypted
	NeedsPassword bool // see Options
}

func newLoginForm(r *request) *loginForm {
	f := &loginForm{Name: r.http.PostForm.Get("user"), Next: r.Param("next"), Plaintext: r.exposed(), NeedsPassword: r.console.options.NeedsPassword}
	// Browsers treat a backslash as a slash, and net/http would resolve "/ui/../".
	if path, _, _ := strings.Cut(f.Next, "?"); !strings.HasPrefix(path, "/ui/") || strings.ContainsAny(path, `\.`) {
		f.Next = "/ui/"
	}
	return f
}

func loginPage(r *request) (any, error) {
	r.Title = "Log in"
	return newLoginForm(r), nil
}

func logIn(r *request) (any, error) {
	r.Title = "Log in"
	f := newLoginForm(r)
	name := cmp.Or(strings.TrimSpace(f.Name), acl.Default)
	// The passwords are noted before AUTH, so that a concurrent change ends the login.
	l := newLogin(r.console.options.Commands.Auth().Users.Get(name), r.Now)
	if _, err := r.do("AUTH", name, r.http.PostForm.Get("password")); err != nil {
		return f, err
	}
	r.console.logins.remove(r.login)
	// The cookie outlives the login, so that the next page can say why the login has ended.
	r.setCookie(r.console.logins.add(l), 2*int(loginLifetime.Seconds()))
	return f, redirect(f.Next)
}

func logOut(r *request) (any, error) {
	r.console.logins.remove(r.login)
	r.setCookie("", -1)
	return nil, redirect("/ui/login")
}

// secure reports whether the browser uses TLS, possibly to a proxy.
func (r *request) secure() bool {
	browser, _, _ := strings.Cut(r.http.Header.Get("X-Forwarded-Proto"), ",") // Further proxies append their own.
	return r.http.TLS != nil || browser == "https"
}

// exposed reports whether the request has crossed the network unencrypted.
func (r *request) exposed() bool { return !r.secure() && !admin.IsLocal(r.http) }

func (r *request) setCookie(value string, seconds int) {
	http.SetCookie(r.w, &http.Cookie{Name: r.console.logins.cookie, Value: value, Path: "/ui/", MaxAge: seconds,
		HttpOnly: true, Secure: r.secure(), SameSite: http.SameSiteLaxMode})
}
