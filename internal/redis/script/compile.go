package script

import (
	"crypto/sha1"
	"encoding/hex"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"

	"kahuna/internal/redis/resp"
	"kahuna/internal/redis/script/lua"
)

// Script is a compiled script. It is safe for concurrent use.
type Script struct {
	SHA     string // in lower-case hexadecimal
	Body    string
	NoWrite bool // the script declares flags=no-writes

	proto *lua.Proto
	saved atomic.Bool // the Store has the script, or a save is in flight
}

// Size estimates the memory of the script in bytes.
func (s *Script) Size() int { return 512 + len(s.Body) + s.proto.Size() }

// SHA returns the digest that identifies a script.
func SHA(body string) string {
	sum := sha1.Sum([]byte(body))
	return hex.EncodeToString(sum[:])
}

// chunkName is the name of a script in errors, as in Redis.
const chunkName = "user_script"

// Compile compiles a script. Any error is a resp.Error with the complete reply.
func (e *Engine) Compile(body string) (*Script, error) {
	if n := e.limits.ScriptBytes; len(body) > n {
		return nil, resp.Error(fmt.Sprintf("ERR script too large (limit %d bytes)", n))
	}
	s := &Script{SHA: SHA(body), Body: body}
	code := body
	if strings.HasPrefix(body, "#!") {
		line, _, _ := strings.Cut(body, "\n")
		if err := s.shebang(line); err != nil {
			return nil, err
		}
		code = body[len(line):] // keep the newline to preserve line numbers
	}
	proto, err := lua.Compile(code, chunkName)
	if err != nil {
		return nil, resp.Error("ERR Error compiling script (new function): " + err.Error())
	}
	s.proto = proto
	return s, nil
}

// shebang parses a first line such as "#!lua flags=a,b".
func (s *Script) shebang(line string) error {
	words := strings.Fields(line[2:])
	if len(words) == 0 {
		return resp.Error("ERR Invalid script shebang")
	}
	if words[0] != "lua" {
		return resp.Error(fmt.Sprintf("ERR Unexpected engine in script shebang: #!%s", words[0]))
	}
	for _, w := range words[1:] {
		flags, ok := strings.CutPrefix(w, "flags=")
		if !ok {
			return resp.Error(fmt.Sprintf("ERR Unknown lua shebang option: %s", w))
		}
		for f := range strings.SplitSeq(flags, ",") {
			if !slices.Contains([]string{"", "no-writes", "allow-oom", "allow-stale", "no-cluster", "allow-cross-slot-keys"}, f) {
				return resp.Error(fmt.Sprintf("ERR Unexpected flag in script shebang: %s", f))
			}
			s.NoWrite = s.NoWrite || f == "no-writes"
		}
	}
	return nil
}
