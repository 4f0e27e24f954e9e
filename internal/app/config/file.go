package config

import (
	"bytes"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/pelletier/go-toml/v2"
	"github.com/pelletier/go-toml/v2/unstable"

	"kahuna/internal/base/text"
)

// ErrUnknown is returned for a key in the file that is not a setting.
var ErrUnknown = errors.New("unknown setting")

// parseFile returns the assignments of a settings file. The file is flat, with one `key = value` per
// setting.
func parseFile(known index, name string, data []byte) (all []assignment, wrong []error) {
	data = booleanWord.ReplaceAll(text.DecodeFile(data), []byte(`$1"$2"$3`))
	data, values, wrong := decodeLines(name, data)
	var p unstable.Parser
	inSection := false
	for p.Reset(data); p.NextExpression(); {
		n := p.Expression()
		typed, line := keyOf(&p, n)
		key, where := Canonical(typed), fmt.Sprintf("%s:%d: %s", name, line, typed)
		s := known[key]
		switch {
		case n.Kind != unstable.KeyValue:
			inSection = true
			wrong = append(wrong, errorAt(where, fmt.Errorf("sections are not used; remove [%s]", typed)))
		case inSection:
		case s.Key == "" || s.NotFile:
			wrong = append(wrong, errorAt(where, known.unknown(typed)))
		default:
			if value, ok := valueText(s, n.Value(), values[typed]); ok {
				all = append(all, assignment{where, key, value})
			} else {
				wrong = append(wrong, errorAt(where, notAllowed("this value", s.Allowed())))
			}
		}
	}
	return all, wrong
}

// syntaxErrorsMax bounds the errors for a file in another format.
const syntaxErrorsMax = 50

// decodeLines returns the valid part of a TOML file, its values, and the syntax errors of the rest. It empties each line that is
// invalid by itself and parses again, so that one run reports them all. After any other error, the valid part is empty.
func decodeLines(name string, data []byte) (valid []byte, values map[string]any, wrong []error) {
	lines := bytes.Split(data, []byte("\n"))
	for len(wrong) < syntaxErrorsMax {
		valid, values = bytes.Join(lines, []byte("\n")), nil
		err := toml.Unmarshal(valid, &values)
		if err == nil {
			return valid, values, wrong
		}
		wrong = append(wrong, syntaxError(name, err))
		at, located := errors.AsType[*toml.DecodeError](err)
		if !located {
			break
		}
		number, _ := at.Position()
		line := &lines[min(max(number, 1), len(lines))-1]
		if toml.Unmarshal(append(slices.Clip(*line), '\n'), new(map[string]any)) == nil {
			break
		}
		*line = nil
	}
	return nil, nil, wrong
}

// valueText returns a TOML value in the form that a flag would have. It reports false for a table
// or an array that the setting cannot take.
func valueText(s Setting, n *unstable.Node, decoded any) (string, bool) {
	_, isText := s.value.(stringValue)
	switch v := decoded.(type) {
	case string:
		return v, true
	case int64:
		if !isText {
			return strconv.FormatInt(v, 10), true
		}
	case map[string]any:
		return "", false
	case []any:
		items := make([]string, len(v))
		for i, item := range v {
			items[i], _ = item.(string)
			if items[i] == "" {
				return "", false
			}
		}
		return "[" + strings.Join(items, ",") + "]", s.Repeats()
	}
	return string(n.Data), true
}

// booleanWord matches a line whose value is a boolean of the manual. TOML has only true and false.
var booleanWord = regexp.MustCompile(`(?im)^([ \t]*[\w-]+[ \t]*=[ \t]*)(true|false|yes|no|on|off)([ \t]*(#.*)?\r?)$`)

// syntaxError adds the line to an error of the parser. It does not show the line's text, which may have a secret.
func syntaxError(name string, err error) error {
	if at, ok := errors.AsType[*toml.DecodeError](err); ok {
		line, column := at.Position()
		name = fmt.Sprintf("%s:%d:%d", name, line, column)
	}
	return fmt.Errorf("%s: %w; write each setting once, as key = value in UTF-8, with straight quotes around text, durations and sizes", name, err)
}

// keyOf returns the dotted key of a key/value pair or table header, and its line.
func keyOf(p *unstable.Parser, n *unstable.Node) (key string, line int) {
	var parts []string
	for part := n.Key(); part.Next(); {
		if line == 0 {
			line = p.Shape(part.Node().Raw).Start.Line
		}
		parts = append(parts, string(part.Node().Data))
	}
	return strings.Join(parts, "."), line
}
