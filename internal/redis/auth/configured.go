package auth

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"

	"kahuna/internal/cluster/meta"
	"kahuna/internal/redis/acl"
)

// Once the cluster stores the default user, both a command and a node's settings can change its password. The later change
// wins. Settings can also be outdated, as those of a new node may be, so the cluster remembers the passwords that were replaced.

// ReplacedPrefix precedes the hexadecimal digest of a former password of the default user in its meta store key.
const ReplacedPrefix = "acl-replaced/"

// ErrSetting is wrapped by the errors for a configured password that must not take effect.
var ErrSetting = errors.New("requirepass is not a password of the default user that the cluster stores")

var (
	errReplaced = fmt.Errorf("%w, but a former one; set the current password or a new one, or first add the former one with ACL SETUSER default", ErrSetting)
	errNewcomer = fmt.Errorf("%w, and a joining or restored node does not change that user; set the password of the cluster or of the backup, or remove the setting", ErrSetting)
)

// recordReplaced stores the passwords that a change of the default user removes. It must precede that change.
func (s *Service) recordReplaced(ctx context.Context, before, after *acl.User) error {
	for _, digest := range before.Digests() {
		if after.HasDigest(digest) {
			continue
		}
		if err := s.noteReplaced(ctx, digest); err != nil {
			return err
		}
	}
	return nil
}

func (s *Service) noteReplaced(ctx context.Context, digest []byte) error {
	_, err := s.opts.Store.Put(ctx, ReplacedPrefix+hex.EncodeToString(digest), []byte{userFormat}, 0)
	if errors.Is(err, meta.ErrVersion) {
		return nil
	}
	return err
}

// overrides reports whether this node knows a stored default user that lacks a password.
func (s *Service) overrides(password string) bool {
	version, _ := s.Users.Version(acl.Default)
	return password != "" && version > 0 && !s.Users.Default().User().HasDigest(acl.Digest(password))
}

// CheckReplaced returns an error if this node knows that the default user has had a password and no longer has it.
func (s *Service) CheckReplaced(password string) error {
	if !s.overrides(password) {
		return nil
	}
	found, err := s.opts.Store.Local(ReplacedPrefix + hex.EncodeToString(acl.Digest(password)))
	if len(found) > 0 {
		return errReplaced
	}
	return err
}

// Adopt makes this node's configured password the only one of a stored default user that lacks it. isNew means that the
// setting has changed. An unchanged one only closes a user that needs no password, and never had this one. A newcomer, which has
// joined or was restored, may have outdated settings and must not lock out the cluster's clients. The node must have loaded the current users.
func (s *Service) Adopt(ctx context.Context, isNew, newcomer bool) error {
	password := s.configured()
	if !s.overrides(password) {
		return nil
	}
	open := s.Users.Default().User().NoPassword()
	mayBeOutdated := !isNew || newcomer && !open
	switch err := s.CheckReplaced(password); {
	case errors.Is(err, errReplaced) && mayBeOutdated:
		return nil
	case err != nil:
		return err
	case isNew && newcomer:
		return errNewcomer
	case isNew || open:
		return s.SetPassword(ctx, password)
	}
	return s.noteReplaced(ctx, acl.Digest(password)) // Release 1.9.0 has not recorded that a command replaced it.
}
