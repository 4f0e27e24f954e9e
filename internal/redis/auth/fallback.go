package auth

import (
	"errors"
	"sync"

	"kahuna/internal/redis/acl"
)

// fallback describes the default user of a cluster that has not stored one.
type fallback struct {
	mu       sync.Mutex
	password string // this node's requirepass, or ""
	required bool   // the cluster requires that this node has one
}

// Configure replaces Options.Password.
func (s *Service) Configure(password string) {
	s.fallback.mu.Lock()
	defer s.fallback.mu.Unlock()
	s.fallback.password = password
	s.installFallback()
}

func (s *Service) configured() string {
	s.fallback.mu.Lock()
	defer s.fallback.mu.Unlock()
	return s.fallback.password
}

// RequirePassword sets whether the cluster requires a password for the default user. A node that has
// none then admits no client.
func (s *Service) RequirePassword(required bool) {
	s.fallback.mu.Lock()
	defer s.fallback.mu.Unlock()
	if s.fallback.required != required {
		s.fallback.required = required
		s.installFallback()
	}
}

// installFallback requires s.fallback.mu.
func (s *Service) installFallback() {
	var rules []string
	if s.fallback.password != "" {
		rules = []string{acl.HashPassword(s.fallback.password)}
	} else if s.fallback.required {
		rules = []string{"resetpass"} // An open connection that has not logged in gains nothing.
	}
	user, _ := acl.NewUnrestricted(s.Catalog, acl.Default).Apply(rules) // These rules are valid.
	s.Users.SetFallback(user)
}

var errNoPassword = errors.New("this node serves no clients, because its cluster has a password and it has none; " +
	"set requirepass or requirepass-file; to remove the password, then run CONFIG SET requirepass \"\"")

// CheckPassword returns an error if this node lacks a password that its cluster requires.
func (s *Service) CheckPassword() error {
	s.fallback.mu.Lock()
	defer s.fallback.mu.Unlock()
	if !s.fallback.required || s.fallback.password != "" {
		return nil
	}
	if stored, _ := s.Users.Version(acl.Default); stored > 0 {
		return nil
	}
	return errNoPassword
}
