package config

import (
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/pelletier/go-toml/v2"
	"github.com/pelletier/go-toml/v2/unstable"

	"kahuna/internal/base/text"
)

// ErrUnknown is returned for a key in the file that is not a setting.
var ErrUnknown = errors.New("unknown setting")

// parseFile returns the assignments of a settings file. The file is flat, with one `key = value` per
// setting.
func parseFile(known index, name string, data []byte) (all []assignment, wrong []error) {
	data, values, err := decodeTOML(name, data)
	if err != nil {
		return nil, []error{err}
	}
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

// bareValue matches a line with a boolean, a duration or a size that TOML requires quotes for.
var bareValue = regexp.MustCompile(`^(\s*[\w-]+\s*=\s*)((?i:true|false|yes|no|on|off)|(?:\d[\d.]* ?[a-zA-Z]+)+)(\s*(?:#.*)?)$`)

// repairsMax bounds how often decodeTOML parses a file.
const repairsMax = 200

// decodeTOML parses a settings file, and returns it as valid TOML together with its values. It adds
// the quotes that bareValue lacks.
func decodeTOML(name string, data []byte) ([]byte, map[string]any, error) {
	content := strings.NewReplacer("\r\n", "\n", "\r", "\n").Replace(string(text.DecodeFile(data)))
	lines := strings.Split(content, "\n")
	for repairs := 0; ; repairs++ {
		data, values := []byte(strings.Join(lines, "\n")), map[string]any{}
		err := toml.Unmarshal(data, &values)
		var at *toml.DecodeError
		if err == nil {
			return data, values, nil
		} else if !errors.As(err, &at) {
			return nil, nil, fmt.Errorf("%s: %w", name, err)
		}
		number, _ := at.Position()
		line := &lines[min(max(number, 1), len(lines))-1]
		if repairs == repairsMax || !bareValue.MatchString(*line) {
			return nil, nil, syntaxError(name, *line, at)
		}
		*line = bareValue.ReplaceAllString(*line, `$1"$2"$3`)
	}
}

// syntaxMistakes explain the TOML errors of common mistakes. The first match applies.
var syntaxMistakes = []struct {
	pattern *regexp.Regexp
	advice  string
}{
	{regexp.MustCompile(`\x00`), "the file is UTF-16 or binary; save it as UTF-8"},
	{regexp.MustCompile(`^[^#"']*[“”„‘’]|[“”‘’]\s*$`), `use straight quotes (")`},
	{regexp.MustCompile(`^[^#]*[\x{a0}\x{202f}]`), "the line has a no-break space; replace it with a plain space"},
	{regexp.MustCompile(`^[^#]*[\x{200b}\x{feff}]`), "the line has an invisible zero-width character; type it again"},
	{regexp.MustCompile("^\\s*```"), "remove the Markdown fences around the settings"},
	{regexp.MustCompile(`^\s*(;|//)`), "start a comment with #"},
	{regexp.MustCompile(`^\s*[\w-]+(:|\s+[^=\s])`), "write the setting as key = value"},
	{regexp.MustCompile(`^[^=]*=\s*\d{1,3}([,. ']\d{3})+\s*(#|$)`), errSeparator.Error()},
	{regexp.MustCompile(`^[^=]*=\s*"[^"]*\\`), "a backslash in double quotes starts an escape; use single quotes"},
	{regexp.MustCompile(`^[^=]*=\s*\[\s*[^\s"'\]]`), "put each item in quotes"},
	{regexp.MustCompile(`^[^=]*=\s*([^\s"'\[#\d]|\d+[^\d\s]|0\d)`), "put the value in quotes"},
}

var leadingKey = regexp.MustCompile(`^\s*([\w-]+)[\s\p{Zs}]*=`)

// syntaxError explains a TOML error in line. It does not show the value, which may be a secret.
func syntaxError(name, line string, at *toml.DecodeError) error {
	number, column := at.Position()
	where := fmt.Sprintf("%s:%d", name, number)
	if !utf8.ValidString(line) {
		return fmt.Errorf("%s: the line is not valid UTF-8; save the file as UTF-8", where)
	}
	if key := strings.Join(at.Key(), "."); key != "" && strings.Contains(at.Error(), "already") {
		return errorAt(where+": "+key, at)
	}
	for _, mistake := range syntaxMistakes {
		if !mistake.pattern.MatchString(line) {
			continue
		}
		if m := leadingKey.FindStringSubmatch(line); m != nil {
			return errorAt(where+": "+m[1], errors.New(mistake.advice))
		}
		return fmt.Errorf("%s: %s", where, mistake.advice)
	}
	return fmt.Errorf("%s:%d: %w", where, column, at)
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
