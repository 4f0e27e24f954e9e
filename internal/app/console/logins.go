package console

import (
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"maps"
	"net/http"
	"slices"
	"sync"
	"time"

	"kahuna/internal/redis/acl"
)

const (
	loginLifetime = 12 * time.Hour
	// loginsPerUser limits the logins of one user. Another login ends the oldest.
	loginsPerUser = 32
)

// login is a browser's proof that it knew a user's password. It exists only in this node's memory.
type login struct {
	id        [sha256.Size]byte // the digest of the cookie
	user      *acl.Entry
	passwords []string // the digests of the user's passwords at the time of the login
	expires   time.Time
	// ended says why the login has ended, or is "". It is never cleared. logins.mu guards it.
	ended string
}

func newLogin(user *acl.Entry, now time.Time) *login {
	l := &login{user: user, expires: now.Add(loginLifetime)}
	if u := l.current(); u != nil {
		l.passwords = u.Passwords()
	}
	return l
}

func (l *login) current() *acl.User {
	if l.user == nil {
		return nil
	}
	return l.user.User()
}

// valid is false once the user is deleted or disabled, or its passwords change.
func (l *login) valid(now time.Time) bool {
	u := l.current()
	return l.ended == "" && u != nil && u.Enabled() && now.Before(l.expires) &&
		slices.Equal(u.Passwords(), l.passwords) && (len(l.passwords) > 0 || u.NoPassword())
}

// logins holds the current logins. It is safe for concurrent use.
type logins struct {
	// cookie includes the node's ID, because browsers share cookies between the ports of a host.
	cookie string
	secret string // for form tokens

	mu   sync.Mutex
	byID map[[sha256.Size]byte]*login
}

func newLogins(nodeID string) *logins {
	return &logins{cookie: "kahuna-" + nodeID[:min(len(nodeID), 8)], secret: rand.Text(), byID: map[[sha256.Size]byte]*login{}}
}

// add stores a login and returns the value of its cookie.
func (s *logins) add(l *login) string {
	cookie, now := rand.Text(), l.expires.Add(-loginLifetime)
	l.id = sha256.Sum256([]byte(cookie))
	s.mu.Lock()
	defer s.mu.Unlock()
	maps.DeleteFunc(s.byID, func(_ [sha256.Size]byte, old *login) bool { return !old.valid(now) })
	var own []*login
	for _, old := range s.byID {
		if old.user == l.user {
			own = append(own, old)
		}
	}
	if len(own) >= loginsPerUser {
		delete(s.byID, slices.MinFunc(own, func(a, b *login) int { return a.expires.Compare(b.expires) }).id)
	}
	s.byID[l.id] = l
	return cookie
}

// find returns the valid login of a request, or else why its login has ended, if it had one.
func (s *logins) find(r *http.Request, now time.Time) (l *login, ended string) {
	cookie, err := r.Cookie(s.cookie)
	if err != nil {
		return nil, ""
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	switch l = s.byID[sha256.Sum256([]byte(cookie.Value))]; {
	case l == nil:
		return nil, "this node no longer has it, for example after a restart"
	case l.valid(now):
		return l, ""
	case now.Before(l.expires):
		l.ended = "the user was disabled or deleted, or its passwords changed"
	case l.ended == "":
		l.ended = "it is older than 12 hours"
	}
	return nil, l.ended
}

// remove ends a login. l may be nil.
func (s *logins) remove(l *login) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if l != nil {
		delete(s.byID, l.id)
	}
}

// formToken returns the value that a form must repeat to prove that it comes from one of the
// console's pages. l is nil without a login.
func (s *logins) formToken(l *login) string {
	mac := hmac.New(sha256.New, []byte(s.secret))
	if l != nil {
		mac.Write(l.id[:])
	}
	return hex.EncodeToString(mac.Sum(nil))
}
