package script

import (
	"strings"

	"kahuna/internal/redis/script/lua"
)

// buffer builds the result of a library function, and charges its thread as it grows.
type buffer struct {
	th      *lua.Thread
	text    strings.Builder
	charged int // for the capacity of text
}

func (b *buffer) add(s string) {
	if b.text.Len()+len(s) > b.text.Cap() {
		b.grow(len(s))
	}
	b.th.Step(len(s) / 64)
	b.text.WriteString(s)
}

// grow makes room for n more bytes. A large buffer grows by only a quarter, because its spare room
// counts as the script's memory.
func (b *buffer) grow(n int) {
	old := b.text.String()
	size := len(old) + max(n, 32, min(len(old), 4<<10), len(old)/4)
	b.th.Release(b.charged)
	b.th.Charge(size)
	b.charged = size
	b.text.Reset()
	b.text.Grow(size)
	b.text.WriteString(old)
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
