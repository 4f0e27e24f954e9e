package console

import (
	"net/http"
	"strconv"
)

func leasesPage(r *request) (any, error) {
	r.Title = "Leases"
	return listPage(r, "LEASE SCAN", "LEASE INFO", func(_ string, info reply) reply { return info })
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
