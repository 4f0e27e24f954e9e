package glob

import (
	"bytes"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
)

// The expected results are those of Redis.
func TestMatch(t *testing.T) {
	for _, v := range []struct {
		pattern, text string
		want          bool
	}{
		{"", "", true}, {"", "a", false}, {"a", "", false}, {"*", "", true}, {"*", "abc", true}, {"**", "abc", true},
		{"a*", "abc", true}, {"*c", "abc", true}, {"a*c", "abc", true}, {"a*c", "abcd", false}, {"*b*", "abc", true},
		{"a*b*c", "aXbYbZc", true}, {"*aab", "aaaab", true}, {"*aab", "aaaba", false}, {"a**b", "ab", true}, {"***", "", true},
		{"?", "", false}, {"?", "a", true}, {"?", "ab", false}, {"a?c", "abc", true}, {"*?", "", false}, {"?*?", "ab", true},
		{"?", "\x00", true}, {"a\x00b", "a\x00b", true}, {"?", "\xff", true},
		{"[abc]", "b", true}, {"[abc]", "d", false}, {"[a-c]", "b", true}, {"[c-a]", "b", true}, {"[a-c]", "d", false},
		{"[^a-c]", "d", true}, {"[^a-c]", "b", false}, {"[^]", "a", true}, {"[^]a", "ba", true}, {"[]", "a", false}, {"[]a]", "a]", false},
		{"[!a]", "!", true}, {"[!a]", "b", false}, {"[a^]", "^", true},
		{"[a-]", "a", true}, {"[a-]", "-", false}, {"[a-]", "]", true}, {"[-a]", "-", true}, {"[a-", "a", true}, {"[a-", "-", true},
		{`[\]]`, "]", true}, {`[\a]`, "a", true}, {`[\a]`, `\`, false}, {`[a\-c]`, "b", false}, {`[a\-c]`, "-", true}, {`[\`, `\`, true},
		{"[a", "a", true}, {"[a", "b", false}, {"[", "[", false}, {"[", "", false}, {"[^", "x", true}, {"[ab]c", "bc", true},
		{"[[]", "[", true}, {"[a-z][0-9]", "q7", true}, {"[\xf0-\xff]", "\xf8", true},
		{`\*`, "*", true}, {`\*`, "a", false}, {`\?`, "?", true}, {`\[a]`, "[a]", true}, {`\\`, `\`, true}, {`\`, `\`, true},
		{`a\`, `a\`, true}, {`\a`, "a", true}, {`*\*`, "ab*", true},
		{"h?llo", "hello", true}, {"h[ae]llo", "hillo", false}, {"user:*:name", "user:7:name", true}, {"A", "a", false},
	} {
		if got := Match([]byte(v.pattern), []byte(v.text)); got != v.want {
			t.Errorf("%q matches %q: %v, want %v", v.pattern, v.text, got, v.want)
		}
		if got := New([]byte(v.pattern)).Match([]byte(v.text)); got != v.want {
			t.Errorf("Matcher: %q matches %q: %v, want %v", v.pattern, v.text, got, v.want)
		}
		if got := reference([]byte(v.pattern), []byte(v.text)); got != v.want {
			t.Errorf("the reference: %q matches %q: %v, want %v", v.pattern, v.text, got, v.want)
		}
	}
}

func TestPrefix(t *testing.T) {
	for pattern, want := range map[string]string{
		"": "", "*a": "", "few/*": "few/", "a?b": "a", "a[bc]": "a", "plain": "plain", `a\*b*`: "a*b", `a\`: `a\`, "\xaa\xff*": "\xaa\xff",
	} {
		if got := Prefix([]byte(pattern)); string(got) != want {
			t.Errorf("%q: got %q, want %q", pattern, got, want)
		}
	}
}

// reference is a slow matcher that is modelled on the recursive algorithm of Redis's stringmatchlen.
func reference(p, s []byte) bool {
	for len(p) > 0 && len(s) > 0 {
		switch p[0] {
		case '*':
			for i := range len(s) + 1 {
				if reference(p[1:], s[i:]) {
					return true
				}
			}
			return false
		case '?':
			p = p[1:]
		case '[':
			var ok bool
			if p, ok = referenceClass(p[1:], s[0]); !ok {
				return false
			}
		case '\\':
			if len(p) >= 2 {
				p = p[1:]
			}
			fallthrough
		default:
			if p[0] != s[0] {
				return false
			}
			p = p[1:]
		}
		s = s[1:]
	}
	return len(s) == 0 && len(bytes.TrimLeft(p, "*")) == 0
}

func referenceClass(p []byte, c byte) (rest []byte, ok bool) {
	not := len(p) > 0 && p[0] == '^'
	if not {
		p = p[1:]
	}
	match := false
	for {
		switch {
		case len(p) == 0:
			return p, match != not
		case len(p) >= 2 && p[0] == '\\':
			p = p[1:]
			match = match || p[0] == c
		case p[0] == ']':
			return p[1:], match != not
		case len(p) >= 3 && p[1] == '-':
			match = match || p[0] <= c && c <= p[2] || p[2] <= c && c <= p[0]
			p = p[2:]
		default:
			match = match || p[0] == c
		}
		p = p[1:]
	}
}

// The test matches all short patterns of special characters against all short texts.
func TestMatchAgainstReference(t *testing.T) {
	patterns := words(`*?[]^-\a`, 5)
	texts := words(`a-]`, 3)
	for _, p := range patterns {
		m := New(p)
		for _, s := range texts {
			got, want := Match(p, s), reference(p, s)
			if got != want || m.Match(s) != want {
				t.Fatalf("%q matches %q: %v, want %v", p, s, got, want)
			}
		}
	}
}

// words returns all strings of up to n of the letters.
func words(letters string, n int) (all [][]byte) {
	all = [][]byte{nil}
	for begin := 0; n > 0; n-- {
		end := len(all)
		for _, w := range all[begin:end] {
			for _, c := range []byte(letters) {
				all = append(all, append(bytes.Clone(w), c))
			}
		}
		begin = end
	}
	return all
}

func FuzzMatch(f *testing.F) {
	f.Add([]byte("a*[^b-c]?\\*"), []byte("abcd*"))
	f.Add([]byte("[\\]-a]*"), []byte("]x"))
	f.Fuzz(func(t *testing.T, p, s []byte) {
		p, s = p[:min(len(p), 12)], s[:min(len(s), 12)]
		got, want := Match(p, s), reference(p, s)
		if got != want || New(p).Match(s) != want {
			t.Fatalf("%q matches %q: %v, want %v", p, s, got, want)
		}
	})
}

// A pattern that is exponential for the recursive matcher takes quadratic time.
func TestMatchIsNotExponential(t *testing.T) {
	pattern := []byte(strings.Repeat("a*", 200) + "b")
	if Match(pattern, bytes.Repeat([]byte("a"), 2000)) {
		t.Error("matched")
	}
}

// The patterns need multi-word bit sets. They are derived from the texts, so that they match or
// nearly match.
func TestMatcherOfManyElements(t *testing.T) {
	rnd := rand.New(rand.NewPCG(1, 1))
	matched := 0
	for range 5000 {
		text := make([]byte, rnd.IntN(300))
		for i := range text {
			text[i] = "ab"[rnd.IntN(2)]
		}
		var pattern []byte
		for i := 0; i < len(text); i++ {
			switch rnd.IntN(20) {
			case 0:
				pattern = append(pattern, '*')
				i += rnd.IntN(5)
			case 1:
				pattern = append(pattern, '?')
			case 2:
				pattern = append(pattern, "[^c]"...)
			default:
				pattern = append(pattern, text[i])
			}
		}
		if rnd.IntN(4) == 0 && len(pattern) > 0 {
			pattern[rnd.IntN(len(pattern))] = 'a'
		}
		want := greedy(pattern, text)
		if New(pattern).Match(text) != want {
			t.Fatalf("%q matches %q: want %v", pattern, text, want)
		}
		if want {
			matched++
		}
	}
	if matched < 1000 || matched > 4900 {
		t.Errorf("%d matched", matched)
	}
}

// A long character class is scanned once per byte value, not once per text. So the Matcher does not
// notice a later change of the pattern.
func TestMatcherOfLongSets(t *testing.T) {
	set := bytes.Repeat([]byte("b"), 8<<10)
	pattern := slices.Concat([]byte("*["), set, []byte("]*x"))
	m, name := New(pattern), []byte("aaax")
	if m.Match(name) {
		t.Fatal("matched")
	}
	copy(pattern[2:], bytes.Repeat([]byte("a"), len(set)))
	if !New(pattern).Match(name) {
		t.Fatal("the other set does not match; the test is vacuous")
	}
	if m.Match(name) {
		t.Error("the set was looked through again")
	}
}

// Long patterns on long hash field names would take greedy minutes, so Match uses a Matcher, which
// allocates.
func TestMatchOfLongNames(t *testing.T) {
	long := strings.Repeat("a", 4<<10)
	pattern := []byte("*" + long + "b*")
	for name, matcher := range map[string]bool{"aaa": false, long: true} {
		// one allocation may be for the name
		if n := testing.AllocsPerRun(1, func() { Match(pattern, []byte(name)) }); n > 1 != matcher {
			t.Fatalf("a name of %d bytes: %v allocations", len(name), n)
		}
	}
	text := append(bytes.Repeat([]byte("a"), 128<<10), "cd"...)
	for pattern, want := range map[string]bool{"*" + long + "b*": false, "*" + long + "?b*": false, "*" + long + "[c]?": true, "*" + long + "*d": true} {
		if Match([]byte(pattern), text) != want {
			t.Errorf("%.3s...%s: want %v", pattern, pattern[len(pattern)-4:], want)
		}
	}
}
