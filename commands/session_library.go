package commands

import (
	"strings"

	"kahuna/commands/command"
	"kahuna/internal/cluster/sentinel"
	"kahuna/internal/redis/pubsub"
)

// A library that times out may send its write again, and the protocol does not carry its timeout. So a library waits out
// the grace of a pessimistic transaction only if it is known not to do that; see router.Writer.

// getsGrace reports whether a name of CLIENT SETINFO belongs to a library that never repeats a write after a timeout.
// The subcommands are not among them, because their --timeout can be shorter than a grace.
func getsGrace(library string) bool {
	switch baseLibrary(library) {
	case "Lettuce", "ioredis", "node-redis", "kahuna-go":
		return true
	}
	return library == "redis-py(kahuna)"
}

// resendsAtSwitch reports whether a library may repeat its running commands when the Sentinels announce a switch. ioredis
// does that with its failoverDetector, and go-redis has no name before version 9.
func resendsAtSwitch(library string) bool {
	switch baseLibrary(library) {
	case "go-redis", "node-redis", "ioredis", "":
		return !isOwnClient(library)
	}
	return false
}

// readsRepliesAtSwitch reports whether a library still reads its replies after an announcement, and so needs no pause.
//
// ioredis reads for 2 s. A pause would make it fail each pipeline that has only some of its replies. node-redis sends
// nothing more, and reads until it has asked a Sentinel again. A paused write could resume just then, and be repeated.
func readsRepliesAtSwitch(library string) bool {
	base := baseLibrary(library)
	return base == "ioredis" || base == "node-redis"
}

// subscriberKind classifies a subscriber of the Sentinel port. An option can suppress the name of node-redis, but that
// library subscribes only to patterns, whereas go-redis subscribes to channels. Any goroutine may call it.
func (s *Session) subscriberKind() sentinel.Subscribers {
	library := baseLibrary(s.info.library())
	hasOnlyPatterns := s.pubsub.counts[pubsub.Channel].Load() == 0
	switch {
	case library == "node-redis", library == "" && hasOnlyPatterns:
		return sentinel.LingeringSubscriber
	case library == "":
		return sentinel.UnnamedSubscriber
	}
	return sentinel.NamedSubscriber
}

func isGoRedis(library string) bool { return baseLibrary(library) == "go-redis" }

// isAnonymous reports whether the client has no name and cannot be go-redis 9. An option can suppress the name of that
// library, but it always begins with HELLO in lower case. Any goroutine may call it.
func (s *Session) isAnonymous() bool {
	return s.declaredLibrary() == "" && !s.info.beganWithHello.Load()
}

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

// namesOwnClient reports whether a command is the CLIENT SETINFO of one of Kahuna's clients. It needs no permission,
// because the rules of existing users do not expect it.
func namesOwnClient(row *command.Row, args [][]byte) bool {
	return namesLibrary(row, args) && isOwnClient(string(args[3]))
}

// noteLibrary records that the client is a library. name is "" unless it has named itself.
func (s *Session) noteLibrary(name string) {
	s.isLibrary = true
	s.Work.Writer.SetGrace(getsGrace(name))
}

// detectLibrary looks at the commands of a client until one reveals a library. go-redis before version 9 and
// redis-rb 4 have no handshake, but send their commands in lower case.
func (s *Session) detectLibrary(command []byte) {
	isLowerCase := len(command) > 0 && command[0] >= 'a'
	if isLowerCase && !s.info.sentLowerCase.Load() {
		s.info.sentLowerCase.Store(true)
	}
	if s.isLibrary {
		return
	}
	if string(command) == "HELLO" || string(command) == "PING" || isLowerCase {
		s.noteLibrary("")
		s.info.beganWithHello.Store(string(command) == "hello")
	}
}
