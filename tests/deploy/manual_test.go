package deploy

import (
	"go/scanner"
	"go/token"
	"io/fs"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/fstest"
)

var pagePath = regexp.MustCompile(`docs/[\w/-]+\.md`)

// citedPages returns the pages of the manual that the program's string literals and the alerting rules name.
func citedPages(t *testing.T, source fs.FS) []string {
	t.Helper()
	var pages []string
	err := fs.WalkDir(source, ".", func(name string, _ fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if name == "tests" {
			return fs.SkipDir
		}
		isProgram := path.Ext(name) == ".go" && !strings.HasSuffix(name, "_test.go")
		if !isProgram && path.Base(name) != "alerts.yml" {
			return nil
		}
		content, err := fs.ReadFile(source, name)
		messages := string(content)
		if isProgram {
			messages = stringLiterals(content)
		}
		pages = append(pages, pagePath.FindAllString(messages, -1)...)
		return err
	})
	if err != nil || len(pages) == 0 {
		t.Fatalf("found %d cited pages, with the error %v", len(pages), err)
	}
	slices.Sort(pages)
	return slices.Compact(pages)
}

// stringLiterals returns the string literals of a Go file, concatenated with their quotes.
func stringLiterals(source []byte) string {
	var s scanner.Scanner
	s.Init(token.NewFileSet().AddFile("", -1, len(source)), source, nil, 0)
	var literals strings.Builder
	for {
		_, kind, literal := s.Scan()
		switch kind {
		case token.STRING:
			literals.WriteString(literal)
		case token.EOF:
			return literals.String()
		}
	}
}

// missingPages returns the pages that source cites and installed lacks.
func missingPages(t *testing.T, source, installed fs.FS) []string {
	t.Helper()
	return slices.DeleteFunc(citedPages(t, source), func(name string) bool {
		_, err := fs.Stat(installed, name)
		return err == nil
	})
}

// checkManual checks that the index and every cited page exist below dir.
func checkManual(t *testing.T, dir string) {
	t.Helper()
	if _, err := fs.Stat(os.DirFS(dir), "docs/README.md"); err != nil {
		t.Errorf("the manual in %s has no index: %v", dir, err)
	}
	if missing := missingPages(t, os.DirFS(root), os.DirFS(dir)); len(missing) > 0 {
		t.Errorf("messages cite %q, which %s lacks", missing, dir)
	}
}

// This is the negative control of checkManual.
func TestMissingPagesAreFound(t *testing.T) {
	source := fstest.MapFS{
		"a/a.go":      {Data: []byte(`package a; const x, y = "see docs/present.md", "(docs/a/absent.md)" // docs/comment.md`)},
		"a/a_test.go": {Data: []byte(`package a; const z = "docs/test.md"`)},
		"alerts.yml":  {Data: []byte("runbook: docs/runbook.md#down")},
	}
	got := missingPages(t, source, fstest.MapFS{"docs/present.md": {}})
	if want := []string{"docs/a/absent.md", "docs/runbook.md"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

// The image copies the manual from the source. TestInstallFromDeb checks the deb and the archive.
func TestImageHasCitedPages(t *testing.T) {
	checkManual(t, root)
	const instruction = "\nCOPY docs /usr/share/doc/kahuna/docs\n"
	_, lastStage, _ := strings.Cut(read(t, root, "Dockerfile"), "\nFROM scratch")
	if !strings.Contains(lastStage, instruction) {
		t.Errorf("the last stage of the Dockerfile lacks %q", instruction)
	}
	for pattern := range strings.FieldsSeq(read(t, root, ".dockerignore")) {
		if strings.Contains(pattern, "docs") || strings.HasSuffix(pattern, "*.md") {
			t.Errorf("the pattern %q of .dockerignore excludes pages of the manual", pattern)
		}
	}
}
