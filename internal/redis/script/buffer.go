package script

import (
	"strings"

	"kahuna/internal/redis/script/lua"
)

// buffer builds the result of a library function, and charges its thread as it grows.
type buffer struct {
	th   *lua.Thread
	text strings.Builder
}

func (b *buffer) add(s string) {
	if b.text.Len()+len(s) > b.text.Cap() {
		more := max(len(s), 32)
		b.th.Charge(2*b.text.Cap() + more)
		b.text.Grow(more)
	}
	b.th.Step(len(s) / 64)
	b.text.WriteString(s)
}

// addQuoted adds s in double quotes. It replaces each byte that has an entry in escapes.
func (b *buffer) addQuoted(s string, escapes *[256]string) {
	b.th.Step(len(s) / 16)
	b.add(`"`)
	from := 0
	for i := range len(s) {
		if escaped := escapes[s[i]]; escaped != "" {
			b.add(s[from:i])
			b.add(escaped)
			from = i + 1
		}
	}
	b.add(s[from:])
	b.add(`"`)
}

// value returns the text.
func (b *buffer) value() lua.String {
	b.th.Charge(lua.StringBytes)
	return lua.String(b.text.String())
}

// push returns the text to the script.
func (b *buffer) push() int { return push(b.th, b.value()) }
