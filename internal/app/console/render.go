package console

import (
	"bytes"
	"cmp"
	"encoding/hex"
	"errors"
	"fmt"
	"html"
	"html/template"
	"io/fs"
	"net/http"
	"regexp"
	"strings"
	"sync"
	"time"
	"unicode/utf8"

	"github.com/dustin/go-humanize"

	"kahuna/internal/base/text"
)

// templates returns each page's template by name. They are parsed on first use, so that the
// program's other subcommands do not pay for it.
var templates = sync.OnceValue(func() map[string]*template.Template {
	base := template.Must(template.New("layout").Funcs(functions).ParseFS(files, "templates/shared/*.html"))
	names, _ := fs.Glob(files, "templates/*.html") // The pattern is valid.
	all := map[string]*template.Template{}
	for _, name := range names {
		all[strings.TrimSuffix(strings.TrimPrefix(name, "templates/"), ".html")] = template.Must(template.Must(base.Clone()).ParseFS(files, name))
	}
	return all
})

var functions = template.FuncMap{
	"show":       show,
	"brief":      func(s string) template.HTML { return show(shorten(s, briefBytes)) },
	"plain":      func(s string) string { return displayed(shorten(s, briefBytes)) },
	"lines":      showLines,
	"parseField": parseField,
	"field":      fieldText,
	"number":     formatNumber,
	"bytes":      func(n any) string { return humanize.IBytes(uint64(toInt(n))) },
	"millis":     text.Millis,
	"micros":     formatMicros,
	"count":      func(n any, noun string) string { return text.Count(int(toInt(n)), noun) },
	"add":        func(a, b int64) int64 { return a + b },
	"unix":       time.UnixMilli,
	"tsTime":     timeOf,
	"date":       func(t time.Time) string { return t.UTC().Format(time.DateTime) },
	"precise":    formatPrecise,
	"clock":      func(t time.Time) string { return t.UTC().Format(time.TimeOnly) },
	"ago": func(now, t time.Time) string {
		return text.Duration(max(now.Sub(t), time.Second).Truncate(time.Second)) + " ago"
	},
}

// render writes a page. If there is no data, it shows only the error.
func (r *request) render(name string, data any, err error) {
	if to, ok := errors.AsType[redirect](err); ok {
		http.Redirect(r.w, r.http, string(to), http.StatusSeeOther)
		return
	}
	status := http.StatusOK
	if r.Data, r.Problem = data, problemOf(err); err != nil {
		status, r.Title = r.Problem.Status, cmp.Or(r.Title, r.Problem.Title)
		if r.refresh = 0; status == http.StatusServiceUnavailable && r.http.Method == http.MethodGet {
			r.refresh = refreshMin // The page appears when the cluster recovers.
		}
	}
	if data == nil {
		name = "message"
	}
	var out bytes.Buffer
	if err := templates()[name].ExecuteTemplate(&out, "layout", r); err != nil {
		r.console.options.Log.Error().Err(err).Str("page", name).Msg("cannot render a page of the console")
		http.Error(r.w, "cannot render the page; see the server's log", http.StatusInternalServerError)
		return
	}
	r.w.Header().Set("Content-Type", "text/html; charset=utf-8")
	r.w.WriteHeader(status)
	out.WriteTo(r.w) // An error means that the client has disconnected.
}

// binary matches the characters that are not text: controls, and those that break lines or reorder
// other text. It also matches U+FFFD, which stands for a byte that is not UTF-8.
const binary = `[\p{Cc}\p{Zl}\p{Zp}\x{202a}-\x{202e}\x{2066}-\x{2069}\x{feff}\x{fffd}]+`

var (
	binaryRun   = regexp.MustCompile(binary)
	fieldEscape = regexp.MustCompile(binary + `|\\x[[:xdigit:]]{2}`)
	hexEscape   = regexp.MustCompile(`\\x[[:xdigit:]]{2}`)
	anyEscape   = regexp.MustCompile(`\\(x[[:xdigit:]]{2}|[nrt])`)

	shortEscapes = strings.NewReplacer(`\x0a`, `\n`, `\x0d`, `\r`, `\x09`, `\t`)
)

// show returns HTML for arbitrary bytes. Bytes that are not text appear as escape sequences, which
// are marked so that they differ from a literal backslash.
func show(s string) template.HTML {
	mark := func(run string) string { return `<span class="escape">` + displayed(run) + `</span>` }
	return template.HTML(binaryRun.ReplaceAllStringFunc(html.EscapeString(s), mark))
}

// showLines is show for text whose line breaks are kept.
func showLines(s string) template.HTML {
	var b strings.Builder
	for line := range strings.SplitSeq(s, "\n") {
		b.WriteString("\n" + string(show(line))) // A browser ignores the first line break of a pre.
	}
	return template.HTML(b.String())
}

// displayed returns the text that show displays for s.
func displayed(s string) string {
	return binaryRun.ReplaceAllStringFunc(s, func(run string) string { return shortEscapes.Replace(escapeBytes(run)) })
}

// fieldText returns a name as a form's field has it, because a field cannot hold arbitrary bytes.
func fieldText(name string) string { return fieldEscape.ReplaceAllStringFunc(name, escapeBytes) }

// parseField is the inverse of fieldText.
func parseField(typed string) string {
	return hexEscape.ReplaceAllStringFunc(typed, func(escape string) string {
		b, _ := hex.DecodeString(escape[2:]) // The pattern has checked the digits.
		return string(b)
	})
}

func escapeBytes(s string) string {
	return `\x` + strings.ReplaceAll(fmt.Sprintf("% x", s), " ", `\x`)
}

// briefBytes is how much of a name or value a list shows if it links to the whole.
const briefBytes = 160

// shorten cuts s to about n bytes and marks the cut.
func shorten(s string, n int) string {
	if len(s) <= n {
		return s
	}
	return head(s, n) + "…"
}

// head returns the first n bytes of s, or fewer if it would otherwise split a character.
func head(s string, n int) string {
	if len(s) <= n {
		return s
	}
	for i := 1; i < utf8.UTFMax && n > 0 && !utf8.RuneStart(s[n]); i++ {
		n--
	}
	return s[:n]
}

func toInt(n any) int64 {
	switch n := n.(type) {
	case int:
		return int64(n)
	case int64:
		return n
	case uint64:
		return int64(n)
	case float64:
		return int64(n)
	}
	panic(fmt.Sprintf("console: %T is not an integer", n)) // A template turns this into an error.
}

// formatNumber groups the digits of an integer. A rate keeps one decimal place if it is small.
func formatNumber(n any) string {
	f, ok := n.(float64)
	switch {
	case !ok:
		return humanize.Comma(toInt(n))
	case f > -10 && f < 10:
		return strings.TrimSuffix(fmt.Sprintf("%.1f", f), ".0")
	}
	return humanize.CommafWithDigits(f, 0)
}

func formatPrecise(t time.Time) string { return t.UTC().Format("2006-01-02 15:04:05.000") }

func formatMicros(n int64) string { return text.Duration(time.Duration(n) * time.Microsecond) }
