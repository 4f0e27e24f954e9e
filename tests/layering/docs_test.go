package layering

import (
	"io/fs"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/fstest"
)

// links matches a relative link. Its groups are the file and the heading.
var links = regexp.MustCompile(`\]\(([^):# ]*)(?:#([^) ]*))?\)`)

// brokenLinks returns the relative links in Markdown files whose file or heading does not exist.
func brokenLinks(root fs.FS) (broken []string, err error) {
	err = fs.WalkDir(root, ".", func(name string, _ fs.DirEntry, err error) error {
		if err != nil || path.Ext(name) != ".md" {
			return err
		}
		text, err := fs.ReadFile(root, name)
		for _, m := range links.FindAllStringSubmatch(string(text), -1) {
			target := name
			if m[1] != "" {
				target = path.Join(path.Dir(name), m[1])
			}
			if _, err := fs.Stat(root, target); err != nil || m[2] != "" && !slices.Contains(anchors(root, target), m[2]) {
				broken = append(broken, name+": "+m[0][2:len(m[0])-1])
			}
		}
		return err
	})
	return broken, err
}

func anchors(root fs.FS, name string) (all []string) {
	text, _ := fs.ReadFile(root, name) // an unreadable file has no anchors
	punctuation := regexp.MustCompile(`[^a-z0-9_ -]`)
	for _, m := range regexp.MustCompile(`(?m)^#+ (.*)$`).FindAllStringSubmatch(strings.ToLower(string(text)), -1) {
		all = append(all, strings.ReplaceAll(punctuation.ReplaceAllString(m[1], ""), " ", "-"))
	}
	return all
}

func TestDocLinks(t *testing.T) {
	if broken, err := brokenLinks(os.DirFS("../..")); err != nil || len(broken) > 0 {
		t.Errorf("broken links (%v):\n%s", err, strings.Join(broken, "\n"))
	}
	broken, err := brokenLinks(fstest.MapFS{"a.md": {Data: []byte("# A, b\n[1](a.md#a-b) [2](b.md) [3](#c)")}})
	if want := []string{"a.md: b.md", "a.md: #c"}; err != nil || !slices.Equal(broken, want) {
		t.Errorf("negative control: got %q, %v; want %q", broken, err, want)
	}
}

// unlistedPages returns the pages of a manual to which neither its README.md nor that of their own directory links.
func unlistedPages(manual fs.FS) (unlisted []string, err error) {
	lists := func(dir, page string) bool {
		index, _ := fs.ReadFile(manual, path.Join(dir, "README.md")) // a missing index lists nothing
		return slices.ContainsFunc(links.FindAllStringSubmatch(string(index), -1), func(m []string) bool {
			return path.Join(dir, m[1]) == page
		})
	}
	err = fs.WalkDir(manual, ".", func(name string, _ fs.DirEntry, err error) error {
		isPage := path.Ext(name) == ".md" && name != "README.md"
		if isPage && !lists(".", name) && !lists(path.Dir(name), name) {
			unlisted = append(unlisted, name)
		}
		return err
	})
	return unlisted, err
}

func TestIndexListsEveryPage(t *testing.T) {
	if unlisted, err := unlistedPages(os.DirFS("../../docs")); err != nil || len(unlisted) > 0 {
		t.Errorf("docs/README.md does not link to %q (%v); add each page under its task", unlisted, err)
	}
	unlisted, err := unlistedPages(fstest.MapFS{
		"README.md":     {Data: []byte("[1](a.md#top) [2](adr/README.md)")},
		"adr/README.md": {Data: []byte("[3](b.md)")},
		"a.md":          {}, "b.md": {}, "adr/b.md": {}, "adr/c.md": {},
	})
	if want := []string{"adr/c.md", "b.md"}; err != nil || !slices.Equal(unlisted, want) {
		t.Errorf("negative control: got %q, %v; want %q", unlisted, err, want)
	}
}
