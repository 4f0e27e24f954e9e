package daemon

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"net/http"
	"net/http/httptest"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"testing"

	"kahuna/commands"
	"kahuna/commands/command"
	"kahuna/internal/app/config"
	"kahuna/internal/cluster/status/health"
	"kahuna/internal/redis/resp"
)

// demandCertificates returns settings with which the main port demands certificates. The pipes of a simulated node are plain.
func demandCertificates(cfg *config.Config) *config.Config {
	cfg.ListenTLS, cfg.TLSAuthClients = true, config.TLSClientsYes
	return cfg
}

func TestWhatACertificateIdentifies(t *testing.T) {
	id := &url.URL{Scheme: "spiffe", Host: "example.org", Path: "/jobs"}
	ann := &x509.Certificate{Raw: []byte("ann"), Subject: pkix.Name{CommonName: "ann"}, URIs: []*url.URL{id}}
	own := &x509.Certificate{Raw: []byte("own"), Subject: pkix.Name{CommonName: "node"}}
	namesake := &x509.Certificate{Raw: []byte("other"), Subject: own.Subject}
	verified := func(leaf *x509.Certificate) *tls.ConnectionState {
		return &tls.ConnectionState{VerifiedChains: [][]*x509.Certificate{{leaf}}}
	}
	for name, c := range map[string]struct {
		demanded      bool
		field         string
		state         *tls.ConnectionState
		users         []string
		needsPassword bool
	}{
		"no selection":         {true, config.TLSUserOff, verified(ann), nil, false},
		"common name":          {true, config.TLSUserCN, verified(ann), []string{"ann"}, true},
		"URI":                  {false, config.TLSUserURI, verified(ann), []string{id.String()}, true},
		"no name":              {true, config.TLSUserURI, verified(namesake), nil, true},
		"the node's own":       {true, config.TLSUserCN, verified(own), []string{"node"}, false},
		"the node's name":      {true, config.TLSUserCN, verified(namesake), []string{"node"}, true},
		"not verified":         {true, config.TLSUserCN, &tls.ConnectionState{PeerCertificates: []*x509.Certificate{own}}, nil, true},
		"a plain port":         {true, config.TLSUserOff, nil, nil, true},
		"an optional one left": {false, config.TLSUserCN, &tls.ConnectionState{}, nil, false},
	} {
		policy := certificatePolicy{demanded: c.demanded, userField: c.field, own: func() []byte { return own.Raw }}
		if users, needsPassword := policy.identify(c.state); !slices.Equal(users, c.users) || needsPassword != c.needsPassword {
			t.Errorf("%s: got %q and %v, want %q and %v", name, users, needsPassword, c.users, c.needsPassword)
		}
	}
}

func TestCertificateAdmitsOnlyItsUser(t *testing.T) {
	cfg := configWith(t)
	cfg.TLSAuthClientsUser = config.TLSUserCN
	simulate(t, cfg, 3, func(s *simulated) {
		admin := s.keep(0, "ACL SETUSER bob off +@all", "ACL SETUSER ann on >pw +@all ~*", "ACL SETUSER eve on +get ~eve",
			"ACL SETUSER ops on nopass +@all ~*", "ACL SETUSER gone on +@all ~*", "ACL DELUSER gone")
		for i, c := range []struct{ name, lines, want string }{
			{"gone", "GET k", "-NOAUTH"},
			{"gone", "AUTH default any", "-WRONGPASS"},
			{"gone", "HELLO 2 AUTH ops any", "-WRONGPASS"},
			{"bob", "GET k", "-NOAUTH"},
			{"bob", "HELLO 2", "-NOAUTH"},
			{"bob", "RESET, GET k", "-NOAUTH"},
			{"bob", "AUTH ann pw, GET k", "$-1"},
			{"eve", "GET eve", "$-1"},
			{"eve", "RESET, GET k", "-NOAUTH"},
			{"eve", "AUTH default any, GET k", "-NOPERM"},
			{"ops", "RESET, AUTH ops any, GET k", "$-1"},
			{"default", "RESET, GET k", "$-1"},
		} {
			conn := command.Conn{ID: int64(1000 + i), CertificateUsers: []string{c.name}, NeedsPassword: true}
			session := s.servers[0].handler.Load().Open(conn)
			defer session.Close()
			var last []byte
			for line := range strings.SplitSeq(c.lines, ", ") {
				var w resp.Writer
				session.Serve(s.t.Context(), []commands.Request{{Args: bytes.Fields([]byte(line))}}, &w)
				last = w.Bytes()
			}
			if !bytes.HasPrefix(last, []byte(c.want)) {
				t.Errorf("%s: %s returned %q", c.name, c.lines, last)
			}
		}
		s.expectStatus(0, health.Healthy, "a client without one becomes the default user")
		admin.want("OK", "CONFIG SET requirepass secret")
		s.expectStatus(0, health.Healthy, "")
	})
}

func TestOtherPortsNeedAPasswordBesideCertificates(t *testing.T) {
	simulate(t, demandCertificates(configWith(t)), 1, func(s *simulated) {
		users := s.servers[0].handler.Load().Auth()
		for name, password := range map[string]string{"ann": ">pw", "ops": "nopass"} {
			if err := users.SetUser(s.t.Context(), name, []string{"on", password, "+@all", "~*"}); err != nil {
				s.t.Fatal(err)
			}
		}
		s.expect(0, "NOAUTH", "GET k")
		s.expect(0, "WRONGPASS", "AUTH default any")
		s.expect(0, "nil", "AUTH ann pw", "GET k")

		send := func(method, path, form string) *httptest.ResponseRecorder {
			r, w := httptest.NewRequest(method, "http://localhost"+path, strings.NewReader(form)), httptest.NewRecorder()
			r.RemoteAddr = "127.0.0.1:1"
			r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
			s.servers[0].console.ServeHTTP(w, r)
			return w
		}
		if page := send(http.MethodGet, "/ui/keys", ""); !strings.HasPrefix(page.Header().Get("Location"), "/ui/login") {
			s.t.Errorf("without a login, the console replied with status %d", page.Code)
		}
		token := regexp.MustCompile(`name="csrf" value="(\w+)"`).FindStringSubmatch(send(http.MethodGet, "/ui/login", "").Body.String())[1]
		for user, want := range map[string]bool{"default": false, "ops": false, "ann": true} {
			page := send(http.MethodPost, "/ui/login", "csrf="+token+"&password=pw&user="+user)
			if loggedIn := page.Header().Get("Set-Cookie") != ""; loggedIn != want {
				s.t.Errorf("the console has logged in %s: %v", user, loggedIn)
			}
		}
	})
}
