package console

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"kahuna/internal/app/keytree"
)

// separators end the folders into which the key browser groups names.
const separators = ":/"

type keyList struct {
	Prefix string
	Path   []folder // the folders that lead to Prefix
	Rows   []*keyRow
	// NextParam is "after" or "cursor", and Next its value for the next page, or "".
	NextParam, Next string
	// Exact is the name that the prefix and the search spell. A deleted key of that name has a history.
	Exact string
}

type folder struct{ Label, Prefix string }

// keyRow is a key, or a folder if Name is the prefix of its keys.
type keyRow struct {
	Name, Label string
	Folder      bool
	Type        string // "" if it is unknown
	Length      int64
	TTLMilli    int64
	Lease       int64 // the lease that the key is attached to, or 0
}

// Size formats the length in the unit of the key's type.
func (k *keyRow) Size() string {
	t, known := valueTypes[k.Type]
	if !known {
		return ""
	}
	if k.Length == 1 {
		return "1 " + t.unit
	}
	return formatNumber(k.Length) + " " + t.units
}

func keysPage(r *request) (any, error) {
	r.Title = "Keys"
	list := &keyList{Prefix: r.prefix()}
	if r.Param("q") != "" {
		list.Prefix = r.Param("prefix") // A search can include the user's own prefix.
	}
	list.Path = folders(list.Prefix)
	list.Exact = r.prefix() + strings.TrimPrefix(parseField(r.Param("q")), r.prefix())
	// SCAN omits the names that the user may not read, where KPREFIX fails.
	browses := r.Param("q") == "" && (r.May("KPREFIX", list.Prefix) || !r.May("SCAN", "0"))
	described, err := r.beginAsOf()
	switch {
	case err != nil:
	case browses:
		err = r.browse(list, !described)
	case !described:
		err = &problem{Status: problems["NOPERM"].Status, Title: "Searching the past needs permission for BEGIN"}
	default:
		err = r.search(list)
	}
	if err == nil && described {
		list.Rows, err = r.describeKeys(list.Rows)
	}
	return list, err
}

// beginAsOf makes all further commands read at the page's time. ok is false if the user may not
// start a transaction. Only commands with an ASOF option can then read the past.
func (r *request) beginAsOf() (ok bool, err error) {
	if r.AsOf == "" {
		return true, nil
	}
	if _, err = r.do("BEGIN", "READONLY", "ASOF", r.AsOf); hasPrefix(err, "NOPERM") {
		return false, nil
	}
	return err == nil, err
}

func folders(prefix string) (path []folder) {
	for done := 0; done < len(prefix); {
		n := strings.IndexAny(prefix[done:], separators) + 1
		if n == 0 {
			n = len(prefix) - done
		}
		path = append(path, folder{prefix[done : done+n], prefix[:done+n]})
		done += n
	}
	return path
}

// browse lists the keys and folders directly below the prefix. It skips the contents of a folder,
// so the cost follows the number of rows.
func (r *request) browse(list *keyList, withAsOf bool) error {
	level := keytree.Level{Prefix: list.Prefix, Separators: strings.Split(separators, ""), Last: r.Param("after")}
	listNames := func(command []string) (names []string, more bool, err error) {
		if withAsOf {
			command = r.withAsOf(command...)
		}
		page, err := r.do(command...)
		return page.at(1).texts(), !page.at(0).Nil(), err
	}
	// A prefix that ends within a name, as a user may type it, stays part of the label.
	labelStart := strings.LastIndexAny(list.Prefix, separators) + 1
	list.NextParam = "after"
	for began := time.Now(); len(list.Rows) < pageRows && time.Since(began) < searchTime; {
		entries, err := level.Next(pageRows-len(list.Rows), listNames)
		if err != nil {
			return err
		}
		for _, e := range entries {
			list.Rows = append(list.Rows, &keyRow{Name: e.Name, Label: cmp.Or(e.Name[labelStart:], e.Name), Folder: e.Folder})
		}
		if level.Done {
			return nil
		}
	}
	list.Next = level.Last
	return nil
}

func (r *request) search(list *keyList) error {
	names, next, err := r.scan(r.nameSearch(list.Prefix), "SCAN")
	list.NextParam, list.Next = "cursor", next
	for _, name := range names {
		list.Rows = append(list.Rows, &keyRow{Name: name, Label: name})
	}
	return err
}

// describeKeys fills in the types, lengths, expiry times and leases, as far as the user may run the
// commands for them. It drops the keys that have gone.
func (r *request) describeKeys(rows []*keyRow) ([]*keyRow, error) {
	expiry := "PTTL"
	if r.AsOf != "" {
		expiry = "PEXPIRETIME" // PTTL counts from the present.
	}
	var keys []*keyRow
	var cmds [][]string
	for _, row := range rows {
		if !row.Folder {
			keys, cmds = append(keys, row), append(cmds, []string{"TYPE", row.Name}, []string{expiry, row.Name})
		}
	}
	replies, err := r.pipeline(cmds...)
	if err != nil {
		return nil, err
	}
	gone := map[*keyRow]bool{}
	var typed []*keyRow
	cmds = nil
	for i, row := range keys {
		kind := replies[2*i]
		if err := kind.err(); err != nil && !hasPrefix(err, "NOPERM") {
			return nil, err
		}
		gone[row] = kind.Text == "none"
		if t, known := valueTypes[kind.Text]; known {
			row.Type, row.TTLMilli = kind.Text, replies[2*i+1].Int
			if r.AsOf != "" && row.TTLMilli > 0 {
				// The expiry time was computed shortly before the commit, so 100 s would show as 99 s.
				row.TTLMilli = max(time.UnixMilli(row.TTLMilli).Sub(r.AsOfTime).Round(time.Second).Milliseconds(), 1)
			}
			typed, cmds = append(typed, row), append(cmds, []string{t.length, row.Name})
		}
	}
	if replies, err = r.pipeline(cmds...); err != nil {
		return nil, err
	}
	for i, row := range typed {
		if row.Length = replies[i].Int; replies[i].err() != nil {
			row.Type = "" // The key was replaced meanwhile, or the command is not permitted.
		}
	}
	return slices.DeleteFunc(rows, func(row *keyRow) bool { return gone[row] }), r.readLeases(typed)
}

// readLeases fills in the leases. Only a string without an expiry time can have one.
func (r *request) readLeases(rows []*keyRow) error {
	rows = slices.DeleteFunc(rows, func(row *keyRow) bool { return row.Type != "string" || row.TTLMilli > 0 })
	cmds := make([][]string, len(rows))
	for i, row := range rows {
		cmds[i] = []string{"KGET", row.Name, "META"}
		// KPREFIX asks every partition, but does not read the value.
		if row.Length > pageBytes && r.May("KPREFIX", row.Name) {
			cmds[i] = []string{"KPREFIX", row.Name, "LIMIT", "1", "KEYSONLY", "META"}
		}
	}
	replies, err := r.pipeline(cmds...)
	for i, meta := range replies {
		if first := meta.at(1).at(0); first.TextOf("key") == rows[i].Name {
			meta = first
		}
		rows[i].Lease = meta.IntOf("lease")
	}
	return err
}
