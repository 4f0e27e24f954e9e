package daemon

import (
	"strings"
	"testing"

	"kahuna/internal/app/config"
	"kahuna/internal/app/exit"
	"kahuna/internal/cluster/membership"
)

func TestPeerPortFollowsTheDefaultUser(t *testing.T) {
	simulate(t, configWith(t), 1, func(s *simulated) {
		k := s.servers[0].kahunaNode
		k.password.Store(new(""))
		identity := k.node.Identity()
		admin := s.keep(0, "ACL SETUSER admin on >pw +@all", "AUTH admin pw")
		for _, c := range []struct {
			rules     string
			passwords int
			required  bool
		}{
			{"on nopass +@all -flushall", 0, false},
			{"on nopass", 0, true},
			{"on nopass +@all -@admin ~*", 0, true},
			{"on nopass (+acl|setuser)", 0, false},
			{"on >pw +@all", 1, true},
			{"on >pw +@all -@admin", 0, true},
			{"off >pw +@all", 0, true},
		} {
			admin.want("OK", "ACL SETUSER default reset "+c.rules)
			if identity.Protected() != c.required {
				s.t.Errorf("%s: the node has recorded %v", c.rules, identity.Protected())
			}
			keys, required := k.peerKeys(identity)()
			if identity.PeerKey() != "" {
				keys = keys[1:]
			}
			if len(keys) != c.passwords || required != c.required {
				s.t.Errorf("%s: peers can prove %d passwords, and must prove a key: %v", c.rules, len(keys), required)
			}
		}
	})
}

func TestCertificatesCloseThePeerPort(t *testing.T) {
	simulate(t, demandCertificates(configWith(t)), 1, func(s *simulated) {
		running, starting := s.servers[0].kahunaNode, &kahunaNode{cfg: s.cfg}
		running.catchUp.wait()
		for _, k := range []*kahunaNode{running, starting} {
			k.password.Store(new(""))
			if _, required := k.peerKeys(running.node.Identity())(); !required {
				s.t.Errorf("peers need no proof; the node has caught up: %v", k.catchUp.isDone())
			}
		}

		// A member has the peer key.
		s.Wait(func() error {
			cfg := *running.cfg
			cfg.Join = []string{"127.0.0.1:1"}
			return checkPeerProof(&cfg)
		})
	})
}

func TestNewNodeWithCertificatesNeedsAProof(t *testing.T) {
	for name, change := range map[string]func(*config.Config){
		"":           func(*config.Config) {},
		"no join":    func(c *config.Config) { c.Join = nil },
		"a secret":   func(c *config.Config) { c.ClusterSecretFile = "secret" },
		"a password": func(c *config.Config) { c.RequirePass = "p" },
		"optional":   func(c *config.Config) { c.TLSAuthClients = config.TLSClientsOptional },
		"admin port": func(c *config.Config) { c.ListenTLS, c.AdminTLS = false, true },
	} {
		cfg := demandCertificates(config.Default())
		cfg.DataDir, cfg.Join = t.TempDir(), []string{"127.0.0.1:1"}
		change(cfg)
		err := Check(cfg)
		if refused := err != nil && strings.Contains(err.Error(), "closes the peer port"); refused != (name == "") {
			t.Errorf("%q: got %v", name, err)
		}
		if name == "" && exit.Code(checkPeerProof(cfg)) != exit.Config {
			t.Error("a supervisor would restart the node")
		}
	}
}

func TestClaimNeedsAProofOnlyBesideAPassword(t *testing.T) {
	for _, c := range []struct {
		password                 string
		protected, proven, stops bool
	}{
		{"", false, false, true}, {"p", false, false, false}, {"", true, false, false}, {"p", true, true, true},
	} {
		k := &kahunaNode{cfg: demandCertificates(config.Default()), failed: make(chan error, 1)}
		k.cfg.DataDir = t.TempDir()
		k.password.Store(&c.password)
		identity, err := membership.OpenIdentity(k.cfg.DataDir, randomID)
		if err != nil || identity.SetFounder(true) != nil || identity.SetProtected(c.protected) != nil {
			t.Fatal("cannot write the identity", err)
		}
		k.noteClaim(identity, "127.0.0.1:1", c.proven)
		if stops := len(k.failed) > 0; stops != c.stops {
			t.Errorf("%+v: the node stops: %v", c, stops)
		}
	}
}
