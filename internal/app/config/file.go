package config

import (
	"errors"
	"fmt"
	"strings"

	"github.com/pelletier/go-toml/v2"
	"github.com/pelletier/go-toml/v2/unstable"
)

// ErrUnknown is returned for a key in the file that is not a setting.
var ErrUnknown = errors.New("unknown setting")

// applyFile applies a settings file. The file is flat, with one `key = value` per setting.
func applyFile(settings []Setting, name string, data []byte) (wrong []error) {
	values := map[string]any{}
	if err := toml.Unmarshal(data, &values); err != nil {
		return []error{syntaxError(name, err)}
	}
	byKey := map[string]Setting{}
	for _, s := range settings {
		if !s.NotFile {
			byKey[s.Key] = s
		}
	}
	for _, at := range positions(data) {
		where := fmt.Sprintf("%s:%d: %s", name, at.line, at.key)
		s, known := byKey[at.key]
		if !known {
			wrong = append(wrong, &Error{where, at.key, ErrUnknown})
			continue
		}
		if err := s.value.decode(values[at.key]); err != nil {
			wrong = append(wrong, &Error{where, at.key, err})
		}
	}
	return wrong
}

// syntaxError adds the file name and line to a TOML error, such as a duplicate key.
func syntaxError(name string, err error) error {
	var at *toml.DecodeError
	if !errors.As(err, &at) {
		return fmt.Errorf("%s: %w", name, err)
	}
	line, column := at.Position()
	if key := strings.Join(at.Key(), "."); key != "" {
		return &Error{fmt.Sprintf("%s:%d: %s", name, line, key), key, err}
	}
	return fmt.Errorf("%s:%d:%d: %w", name, line, column, err)
}

// position is the location of a key in the file.
type position struct {
	key  string // dotted
	line int    // starting at 1
}

// positions returns the keys and table headers of a valid TOML document, in order.
func positions(data []byte) []position {
	var (
		p     unstable.Parser
		keys  []position
		table string
	)
	p.Reset(data)
	for p.NextExpression() {
		at := keyOf(&p, p.Expression())
		if p.Expression().Kind == unstable.KeyValue {
			at.key = table + at.key
		} else {
			table = at.key + "."
		}
		keys = append(keys, at)
	}
	return keys
}

// keyOf returns the dotted key of a key/value pair or table header.
func keyOf(p *unstable.Parser, n *unstable.Node) position {
	var (
		parts []string
		line  int
	)
	for key := n.Key(); key.Next(); {
		if line == 0 {
			line = p.Shape(key.Node().Raw).Start.Line
		}
		parts = append(parts, string(key.Node().Data))
	}
	return position{strings.Join(parts, "."), line}
}
