package checker

import (
	"strings"
	"testing"
	"time"

	"kahuna/internal/op"
	"kahuna/tests/checker/history"
)

// builder builds a history. Times are in milliseconds; a negative end is an unknown outcome.
type builder struct{ log history.Log }

func (p *builder) add(client int, o op.Op, call, end int, res op.Result) *builder {
	e := &history.Event{Client: client, Op: o, Call: ms(call), Return: history.Never, Result: res}
	if end >= 0 {
		e.Return = ms(end)
	}
	p.log.Add(e)
	return p
}

func (p *builder) events() []*history.Event { return p.log.Events() }

func ms(n int) time.Duration { return time.Duration(n) * time.Millisecond }

// expect requires a violation that contains want, or no violation if want is empty.
func expect(t *testing.T, found []string, want string) {
	t.Helper()
	if want == "" {
		for _, v := range found {
			t.Errorf("unexpected violation: %v", v)
		}
		return
	}
	for _, v := range found {
		if strings.Contains(v, want) {
			return
		}
	}
	t.Errorf("no violation contains %q: %v", want, found)
}
