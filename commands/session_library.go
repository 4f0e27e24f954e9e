package commands

import (
	"strings"

	"kahuna/commands/command"
)

// A library that times out may send its write again, and the protocol does not carry its timeout. So a client waits out
// the grace of a pessimistic transaction only if it names a library that is known not to do that; see router.Writer.

// getsGrace reports whether a name of CLIENT SETINFO belongs to a library that never repeats a write after a timeout.
// The subcommands are not among them, because their --timeout can be shorter than a grace.
func getsGrace(library string) bool {
	switch baseLibrary(library) {
	case "Lettuce", "ioredis", "node-redis", "kahuna-go":
		return true
	}
	return library == "redis-py(kahuna)"
}

func isGoRedis(library string) bool { return baseLibrary(library) == "go-redis" }

// declaredLibrary returns the name that the client has sent with CLIENT SETINFO, even if its user may not run that
// command. Any goroutine may call it.
func (s *Session) declaredLibrary() string {
	library := s.info.library()
	if refused := s.info.refusedLibrary.Load(); library == "" && refused != nil {
		return *refused
	}
	return library
}

// noteRefusal records the library's name if the command that an ACL has refused sets it.
func (s *Session) noteRefusal(row *command.Row, args [][]byte) {
	if namesLibrary(row, args) && len(args[3]) <= s.h.Limits.NameBytes {
		library := string(args[3])
		s.info.refusedLibrary.Store(&library)
	}
}

// namesLibrary reports whether a command is CLIENT SETINFO LIB-NAME.
func namesLibrary(row *command.Row, args [][]byte) bool {
	return row.FullName() == "client|setinfo" && command.EqualFold(args[2], "LIB-NAME")
}

// baseLibrary returns a name of CLIENT SETINFO without the details in parentheses.
func baseLibrary(library string) string {
	base, _, _ := strings.Cut(library, "(")
	return base
}

// isOwnClient reports whether a name of CLIENT SETINFO belongs to one of Kahuna's clients or subcommands.
func isOwnClient(library string) bool {
	return strings.HasPrefix(library, "kahuna-") || strings.HasSuffix(library, "(kahuna)")
}

// ExpectsRefusalAtStop reports whether the client is one of Kahuna's, which leave a stopping node after TRYAGAIN. A client
// that waits for messages must instead see the end of its session at once. Only the connection's goroutine may call it.
func (s *Session) ExpectsRefusalAtStop() bool {
	return s.ownClient && !s.Listening() && s.tracking.state.Load() == nil
}

// namesOwnClient reports whether a command is the CLIENT SETINFO of one of Kahuna's clients. It needs no permission,
// because the rules of existing users do not expect it.
func namesOwnClient(row *command.Row, args [][]byte) bool {
	return namesLibrary(row, args) && isOwnClient(string(args[3]))
}

// noteLibrary records the name that the client has given its library.
func (s *Session) noteLibrary(name string) {
	s.ownClient = s.ownClient || isOwnClient(name)
	s.Work.Writer.SetGrace(getsGrace(name))
}

// noteCase records whether the client has sent a command in lower case, for the pause of a planned switch.
func (s *Session) noteCase(command []byte) {
	isLowerCase := len(command) > 0 && command[0] >= 'a'
	if isLowerCase && !s.info.sentLowerCase.Load() {
		s.info.sentLowerCase.Store(true)
	}
}
