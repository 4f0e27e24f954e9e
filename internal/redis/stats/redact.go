package stats

import (
	"bytes"
	"strings"
)

// redacted replaces a secret argument.
var redacted = []byte("(redacted)")

// redact returns a command line without its secrets. It does not modify args.
func redact(args [][]byte) [][]byte {
	from, until := secretRange(args)
	if from >= until {
		return args
	}
	shown := append([][]byte(nil), args...)
	for i := from; i < until; i++ {
		shown[i] = redacted
	}
	return shown
}

// secretRange returns the half-open range of the arguments to hide.
func secretRange(args [][]byte) (from, until int) {
	n := len(args)
	switch {
	case equalFold(args[0], "AUTH"):
		return 1, n
	case equalFold(args[0], "HELLO"):
		for i := 2; i < n; i++ { // "auth" can also be a value, as in SETNAME auth
			if equalFold(args[i], "AUTH") {
				if from == 0 {
					from = i + 1
				}
				until = min(i+3, n)
			}
		}
		return from, until
	case n > 2 && equalFold(args[0], "ACL") && equalFold(args[1], "SETUSER"):
		return 2, n
	case n > 2 && equalFold(args[0], "CONFIG") && equalFold(args[1], "SET"):
		for i := 2; i < n; i += 2 {
			if name := strings.ToLower(string(args[i])); strings.Contains(name, "pass") || strings.Contains(name, "auth") {
				return i + 1, n
			}
		}
	}
	return 0, 0
}

func equalFold(arg []byte, word string) bool { return bytes.EqualFold(arg, []byte(word)) }
