package console

import (
	"crypto/hmac"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"strings"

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
	open := users.Users.Default().User().Open()
	if open && !isLocal(r.http) {
		return &problem{Status: http.StatusForbidden, Title: "The console is available only on this node's host",
			Hint: "The default user has no password, so the console serves only direct requests from a loopback address to " +
				"localhost. Set requirepass, or create users and disable the default user, to allow other clients."}
	}
	r.login = r.console.logins.find(r.http, r.Now)
	r.CSRF = r.console.logins.formToken(r.login)
	if r.http.Method == http.MethodPost && !hmac.Equal([]byte(r.http.PostForm.Get("csrf")), []byte(r.CSRF)) {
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

// isLocal reports whether a request comes directly from this host and names it. The Host check stops
// DNS rebinding, and the header check stops proxies that declare themselves.
func isLocal(r *http.Request) bool {
	for _, name := range []string{"Forwarded", "X-Forwarded-For", "X-Real-Ip"} {
		if r.Header.Get(name) != "" {
			return false
		}
	}
	remote, err := netip.ParseAddrPort(r.RemoteAddr)
	host := (&url.URL{Host: r.Host}).Hostname()
	return err == nil && remote.Addr().IsLoopback() && (strings.EqualFold(host, "localhost") || net.ParseIP(host).IsLoopback())
}

type loginForm struct {
	Name, Next string
	Plaintext  bool // the password would cross the network unencrypted
}

func newLoginForm(r *request) *loginForm {
	f := &loginForm{Name: r.http.PostForm.Get("user"), Next: r.Param("next"), Plaintext: !r.secure() && !isLocal(r.http)}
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
	name := strings.TrimSpace(f.Name)
	if name == "" {
		name = acl.Default
	}
	// The passwords are noted before AUTH, so that a concurrent change ends the login.
	l := newLogin(r.console.options.Commands.Auth().Users.Get(name), r.Now)
	r.console.logins.remove(r.login)
	r.login, r.LoggedIn = nil, false
	r.CSRF = r.console.logins.formToken(nil)
	if _, err := r.do("AUTH", name, r.http.PostForm.Get("password")); err != nil {
		return f, err
	}
	r.setCookie(r.console.logins.add(l), int(loginLifetime.Seconds()))
	return f, redirect(f.Next)
}

func logOut(r *request) (any, error) {
	r.console.logins.remove(r.login)
	r.setCookie("", -1)
	return nil, redirect("/ui/login")
}

// secure reports whether the browser uses TLS, possibly to a proxy.
func (r *request) secure() bool {
	return r.http.TLS != nil || r.http.Header.Get("X-Forwarded-Proto") == "https"
}

func (r *request) setCookie(value string, seconds int) {
	http.SetCookie(r.w, &http.Cookie{Name: r.console.logins.cookie, Value: value, Path: "/ui/", MaxAge: seconds,
		HttpOnly: true, Secure: r.secure(), SameSite: http.SameSiteLaxMode})
}
