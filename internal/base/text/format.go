package text

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"time"
)

// Count returns n followed by a noun, which gets an s unless n is 1.
func Count(n int, noun string) string {
	if n != 1 {
		noun += "s"
	}
	return strconv.Itoa(n) + " " + noun
}

// Duration formats d with at most two units, such as 850ms, 4.2s, 3m 10s or 2d 4h.
func Duration(d time.Duration) string {
	const day = 24 * time.Hour
	two := func(large, small time.Duration, largeUnit, smallUnit string) string {
		if d%large < small {
			return fmt.Sprintf("%d%s", d/large, largeUnit)
		}
		return fmt.Sprintf("%d%s %d%s", d/large, largeUnit, d%large/small, smallUnit)
	}
	switch {
	case d <= 0:
		return "0ms"
	case d < time.Millisecond:
		return fmt.Sprintf("%dµs", d.Microseconds())
	case d < 10*time.Millisecond:
		return d.Truncate(100 * time.Microsecond).String()
	case d < time.Second:
		return d.Truncate(time.Millisecond).String()
	case d < 10*time.Second:
		return d.Truncate(100 * time.Millisecond).String()
	case d < time.Minute:
		return d.Truncate(time.Second).String()
	case d < time.Hour:
		return two(time.Minute, time.Second, "m", "s")
	case d < day:
		return two(time.Hour, time.Minute, "h", "m")
	}
	return two(day, time.Hour, "d", "h")
}

// Millis is Duration for a number of milliseconds.
func Millis(ms int64) string { return Duration(time.Duration(ms) * time.Millisecond) }

// List joins up to five names, and counts the rest.
func List(names []string) string {
	const shown = 5
	if len(names) > shown {
		return fmt.Sprintf("%s and %d more", strings.Join(names[:shown], ", "), len(names)-shown)
	}
	return strings.Join(names, ", ")
}

var plainWord = regexp.MustCompile(`^[\w@%+=:,./-]+$`)

// ShellWord returns s as one word of a command line that is printed for the user to run. The word has no control
// characters. Every POSIX shell reads it as s, except that a final line feed needs POSIX.1-2024, which dash 0.5.12 lacks.
func ShellWord(s string) string {
	if plainWord.MatchString(s) {
		return s
	}
	if Escape(s) == s {
		return "'" + strings.ReplaceAll(s, "'", `'\''`) + "'"
	}
	// An octal escape of printf has a fixed length, and does not depend on the locale. The shell would remove final line
	// feeds from the output.
	body := strings.TrimRight(s, "\n")
	var format []byte
	for _, b := range []byte(body) {
		if b < ' ' || b > '~' || strings.IndexByte(`\'!%-`, b) >= 0 {
			format = fmt.Appendf(format, `\%03o`, b)
		} else {
			format = append(format, b)
		}
	}
	return `"$(printf '` + string(format) + `')"` + strings.Repeat(`$'\n'`, len(s)-len(body))
}

// Wrap breaks text into lines of at most columns bytes. It does not break a word.
func Wrap(text string, columns int) []string {
	var lines []string
	for _, word := range strings.Fields(text) {
		last := len(lines) - 1
		if last >= 0 && len(lines[last])+1+len(word) <= columns {
			lines[last] += " " + word
		} else {
			lines = append(lines, word)
		}
	}
	return lines
}
