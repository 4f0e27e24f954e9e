// Package keytree lists one level of the tree that separators form in the names of keys.
package keytree

import (
	"strconv"
	"strings"
)

// namesPerEntry is how many names a request asks for, for each entry that the previous one has found. It bounds the
// names that are read within folders, and still lets one request cover many small folders.
const namesPerEntry = 32

// Entry is a key or a folder. A folder stands for all keys that begin with its name, which ends with a separator.
type Entry struct {
	Name   string
	Folder bool
	// After is the argument of AFTER with which KPREFIX begins at this entry. It is "" for the first entry.
	After string
}

// Lister sends a KPREFIX command with KEYSONLY. It returns the names, and whether more follow.
type Lister func(command []string) (names []string, more bool, err error)

// Level is a position in the listing of the keys and folders directly below a prefix.
type Level struct {
	Prefix     string
	Separators []string
	// Last is the last key that was read, or "". The listing continues after that key and its folder.
	Last string
	// Done is set at the end of the listing.
	Done bool
	// found is the number of entries that the last request has found.
	found int
}

// Next sends one request and returns up to limit entries. It can return none before the end.
func (l *Level) Next(limit int, list Lister) ([]Entry, error) {
	limit = min(limit, namesPerEntry*max(l.found, 1))
	command := []string{"KPREFIX", l.Prefix, "KEYSONLY", "LIMIT", strconv.Itoa(limit)}
	if l.Last != "" {
		command = append(command, "AFTER", l.skip())
	}
	names, more, err := list(command)
	if err != nil {
		return nil, err
	}
	var entries []Entry
	for _, name := range names {
		switch folder := l.folderOf(name); {
		case folder == "":
			entries = append(entries, Entry{Name: name, After: l.skip()})
		case folder != l.folderOf(l.Last):
			entries = append(entries, Entry{Name: folder, Folder: true, After: l.skip()})
		}
		l.Last = name
	}
	l.found = len(entries)
	l.Done = !more
	return entries, nil
}

// skip returns the name after which the listing continues. Within a folder, that is the folder's highest name with the
// length of Last, because the server may refuse a longer one. Only longer names with the same run of 0xff bytes follow
// it in the folder, and Next drops those.
func (l *Level) skip() string {
	folder := l.folderOf(l.Last)
	if folder == "" {
		return l.Last
	}
	return folder + strings.Repeat("\xff", len(l.Last)-len(folder))
}

// folderOf returns name up to the end of the first separator after the prefix, or "" if there is none.
func (l *Level) folderOf(name string) (folder string) {
	rest, below := strings.CutPrefix(name, l.Prefix)
	if !below {
		return ""
	}
	for _, separator := range l.Separators {
		if i := strings.Index(rest, separator); i >= 0 {
			rest = rest[:i+len(separator)]
			folder = name[:len(l.Prefix)+len(rest)]
		}
	}
	return folder
}
