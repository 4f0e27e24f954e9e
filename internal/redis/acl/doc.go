// Package acl implements Redis's access control rules: users with their passwords and their
// permissions for commands, keys and channels.
//
// A User is immutable, and Apply returns a new one, so checks need no lock. Users holds the current
// User for each name. A session keeps an Entry of that table, so a change of permissions applies
// from its next command on.
//
// A user is stored and shown as the text of its rules (User.Rules), which Parse reads. Passwords
// are stored only as hexadecimal SHA-256 digests, as in Redis's ACL files.
//
// Where Redis versions differ, this package follows 7.2, which keeps command rules in the order
// given.
package acl
