package acl

import (
	"crypto/sha256"
	"crypto/subtle"
	"encoding/hex"
	"slices"
)

// digest is the SHA-256 of a password.
type digest [sha256.Size]byte

// parseDigest reads 64 lower case hexadecimal digits.
func parseDigest(text string) (d digest, ok bool) {
	if len(text) != 2*len(d) || text != lower(text) {
		return d, false
	}
	_, err := hex.Decode(d[:], []byte(text))
	return d, err == nil
}

func (d digest) String() string { return hex.EncodeToString(d[:]) }

// HashPassword returns the rule that adds password by its digest.
func HashPassword(password string) string {
	return "#" + digest(sha256.Sum256([]byte(password))).String()
}

// Digest returns the digest of a password, as Digests has it.
func Digest(password string) []byte {
	d := sha256.Sum256([]byte(password))
	return d[:]
}

// Digests returns the digests of u's passwords, the newest first.
func (u *User) Digests() (all [][]byte) {
	for _, d := range slices.Backward(u.passwords) {
		all = append(all, d[:])
	}
	return all
}

// HasDigest reports whether u has a password with that digest, even if u is disabled.
func (u *User) HasDigest(d []byte) bool { return slices.Contains(u.passwords, digest(d)) }

// Authenticate reports whether password is valid for u. u is nil for an unknown user. The running
// time depends only on the length of password and the number of u's passwords.
func (u *User) Authenticate(password []byte) bool {
	given, match := digest(sha256.Sum256(password)), 0
	if u == nil {
		return false
	}
	for i := range u.passwords {
		match |= subtle.ConstantTimeCompare(given[:], u.passwords[i][:])
	}
	return u.enabled && (u.nopass || match == 1)
}

func (u *User) addPassword(d digest) {
	if !slices.Contains(u.passwords, d) {
		u.passwords = append(u.passwords, d)
	}
	u.nopass = false
}

func (u *User) removePassword(d digest) bool {
	i := slices.Index(u.passwords, d)
	if i < 0 {
		return false
	}
	u.passwords = slices.Delete(u.passwords, i, i+1)
	return true
}

func passwordDigest(sign byte, text string) (digest, bool) {
	if sign == '#' || sign == '!' {
		return parseDigest(text)
	}
	return sha256.Sum256([]byte(text)), true
}
