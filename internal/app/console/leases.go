package console

import (
	"net/http"
	"strconv"
)

// lease is a reply of LEASE INFO.
type lease struct{ ID, TTLMilli, Keys, Locks int64 }

func parseLease(info reply) lease {
	return lease{info.field("id").Int, info.field("ttl-ms").Int, info.field("keys").Int, info.field("locks").Int}
}

type leaseList struct {
	Leases []lease
	Next   string
}

func leasesPage(r *request) (any, error) {
	r.Title, r.AsOf = "Leases", ""
	list := &leaseList{}
	ids, next, err := r.scan("", "LEASE", "SCAN")
	if list.Next = next; err != nil {
		return list, err
	}
	defer r.live()
	return list, r.each(ids, func(id string) []string { return []string{"LEASE", "INFO", id} }, func(_ string, info reply) {
		list.Leases = append(list.Leases, parseLease(info))
	})
}

type leaseDetail struct {
	lease
	Names []leaseName
	Next  string
}

// leaseName is a key or a hold that is attached to a lease.
type leaseName struct {
	Type, Name, Owner string
	DB                int64
}

func leasePage(r *request) (any, error) {
	id := r.Param("id")
	r.Title, r.AsOf = "Lease "+id, ""
	info, err := r.do("LEASE", "INFO", id)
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
	d := &leaseDetail{lease: parseLease(info), Next: names.at(0).Text}
	for _, n := range names.at(1).list() {
		d.Names = append(d.Names, leaseName{n.field("type").Text, n.field("name").Text, n.field("owner").Text, n.field("db").Int})
	}
	r.live()
	return d, nil
}
