package daemon

import (
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"kahuna/commands"
)

// form is a command with one combination of its options, such as "lock" with the words
// "name owner ttl-milliseconds SHARED LEASE id". A word in upper case is an option.
type form struct {
	command string // with the subcommand, if any
	words   []string
	clauses []string // the words, with those of an option joined
}

func newForm(command string, clauses []string) form {
	return form{command, strings.Fields(strings.Join(clauses, " ")), clauses}
}

func isOption(word string) bool { return word == strings.ToUpper(word) }

// formsOf returns all forms that the command table allows for a command and its subcommands.
func formsOf(name string) (forms []form) {
	add := func(command, syntax string) {
		for _, clauses := range expandSyntax(syntax) {
			forms = append(forms, newForm(command, clauses))
		}
	}
	for _, row := range commands.Rows() {
		if row.Name != name {
			continue
		}
		for _, sub := range row.Sub {
			add(name+" "+sub.Name, sub.Syntax)
		}
		if len(row.Sub) == 0 {
			add(name, row.Syntax)
		}
	}
	return forms
}

// expandSyntax returns every sequence of clauses that a syntax such as "a [B | C d]" allows.
func expandSyntax(syntax string) [][]string {
	all, _ := expandSequence(strings.Fields(strings.NewReplacer("[", " [ ", "]", " ] ").Replace(syntax)))
	return all
}

// expandSequence expands the tokens before the next unmatched "|" or "]", and returns the others.
func expandSequence(tokens []string) (all [][]string, rest []string) {
	all = [][]string{nil}
	for len(tokens) > 0 && tokens[0] != "|" && tokens[0] != "]" {
		choices := [][]string{tokens[:1]}
		if tokens[0] == "[" {
			choices = [][]string{nil}
			for tokens[0] != "]" {
				var alternatives [][]string
				alternatives, tokens = expandSequence(tokens[1:])
				for _, clauses := range alternatives {
					choices = append(choices, []string{strings.Join(clauses, " ")})
				}
			}
		}
		tokens = tokens[1:]
		var longer [][]string
		for _, start := range all {
			for _, choice := range choices {
				longer = append(longer, slices.Concat(start, choice))
			}
		}
		all = longer
	}
	return all, tokens
}

// shuffled returns the words of a form with its options in a random order.
func (f form) shuffled(r *rand.Rand) []string {
	clauses := slices.Clone(f.clauses)
	if first := slices.IndexFunc(clauses, func(c string) bool { return isOption(c[:1]) }); first >= 0 {
		options := clauses[first:]
		r.Shuffle(len(options), func(i, j int) { options[i], options[j] = options[j], options[i] })
	}
	return newForm(f.command, clauses).words
}

// deck deals forms in a random order. It deals all of them before it repeats one.
type deck struct {
	forms []form
	dealt int
}

func (d *deck) deal(r *rand.Rand) form {
	next := d.dealt % len(d.forms)
	if next == 0 {
		r.Shuffle(len(d.forms), func(i, j int) { d.forms[i], d.forms[j] = d.forms[j], d.forms[i] })
	}
	d.dealt++
	return d.forms[next]
}

func TestExpandSyntax(t *testing.T) {
	var got []string
	for _, clauses := range expandSyntax("a [B | C d] [e [F]]") {
		got = append(got, strings.Join(newForm("", clauses).words, ""))
	}
	if want := "a ae aeF aB aBe aBeF aCd aCde aCdeF"; strings.Join(got, " ") != want {
		t.Errorf("got %q, want %s", got, want)
	}
}
