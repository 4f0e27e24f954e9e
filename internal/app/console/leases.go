package console

import (
	"net/http"
	"slices"
	"strconv"
)

// leaseNamesShown limits the names in a row of the list of leases.
const leaseNamesShown = 3

type leaseRow struct {
	reply         // of LEASE INFO
	Names []reply // the first that match the search
}

// leasesPage lists the leases whose ID, or one of whose names or owners, matches the parameter "q".
func leasesPage(r *request) (any, error) {
	r.Title = "Leases"
	matches, names := r.matcher(""), map[string][]reply{}
	selects := func(id string) (selected bool, err error) {
		if !matches(id) {
			names[id], err = r.findAttached(id, 1000, matches)
			return len(names[id]) > 0, err
		}
		if r.May("LEASE", "NAMES", id) {
			names[id], err = r.findAttached(id, leaseNamesShown, func(string) bool { return true })
		}
		return true, err
	}
	return listPage(r, search{selects: selects}, "LEASE SCAN", "LEASE INFO", func(id string, info reply) leaseRow {
		return leaseRow{info, firstN(names[id], leaseNamesShown)}
	})
}

// findAttached reads a lease's names in pages of limit, and returns the matches of the first page that has any.
func (r *request) findAttached(id string, limit int, matches func(string) bool) ([]reply, error) {
	differs := func(n reply) bool { return !matches(n.TextOf("name")) && !matches(n.TextOf("owner")) }
	for after := []string(nil); ; {
		page, err := r.do(append([]string{"LEASE", "NAMES", id, "LIMIT", strconv.Itoa(limit)}, after...)...)
		found := slices.DeleteFunc(page.at(1).list(), differs)
		if err != nil || len(found) > 0 || page.at(0).Nil() {
			return found, err
		}
		after = []string{"AFTER", page.at(0).Text}
	}
}

// AttachedLink returns the URL of the key or lock in an entry of LEASE NAMES.
func (r *request) AttachedLink(entry reply) string {
	path := "/ui/locks/lock"
	if entry.TextOf("type") == "key" {
		path = "/ui/keys/key"
	}
	return r.Link(path, "name", entry.TextOf("name"), "db", entry.IntOf("db"))
}

type leaseDetail struct {
	reply // of LEASE INFO
	Names []reply
	Next  string
	// Keys and Locks count the Names, because counts for the whole lease would read all of its names.
	Keys, Locks int64
}

func leasePage(r *request) (any, error) {
	id := r.Param("id")
	r.Title, r.AsOf = "Lease "+id, ""
	info, err := r.do("LEASE", "INFO", id, "NOCOUNTS")
	if deniesName(err) {
		return nil, &problem{Status: http.StatusForbidden, Title: "The lease belongs to another user",
			Hint: "Only that user and those who may run BACKUP TO can see it."}
	}
	if err != nil {
		return nil, err
	}
	if info.Nil() {
		return nil, &problem{Status: http.StatusNotFound, Title: "The lease has ended or does not exist",
			Hint: "The keys and locks of a lease are removed when it ends."}
	}
	args := []string{"LEASE", "NAMES", id, "LIMIT", strconv.Itoa(pageRows)}
	if after := r.Param("cursor"); after != "" {
		args = append(args, "AFTER", after)
	}
	names, err := r.do(args...)
	if err != nil {
		return nil, err
	}
	d := &leaseDetail{reply: info, Names: names.at(1).list(), Next: names.at(0).Text}
	for _, n := range d.Names {
		if n.TextOf("type") == "key" {
			d.Keys++
		} else {
			d.Locks++
		}
	}
	return d, nil
}
