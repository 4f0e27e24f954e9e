package commands

import (
	"fmt"
	"net/url"
	"time"

	"kahuna/commands/command"
	"kahuna/internal/redis/acl"
	"kahuna/internal/redis/stats"
)

// UserUsage returns what each user has used of this node, sorted by name. It omits users that have used nothing.
func (h *Handler) UserUsage() []stats.UserUsage {
	long := h.gate.Usage()
	for name := range long {
		if h.userExists(name) {
			h.Stats.Users.Of(name) // The user's reads may all have come from other nodes.
		}
	}
	all := h.Stats.Users.Usage()
	for i := range all {
		u := &all[i]
		u.LongWork, u.LongWorkWait = long[u.Name].Held, long[u.Name].Waited
	}
	return all
}

// RecentClients returns the result of stats.Clients.Recent. The open connections add their usage only in this call, so it must
// also run every stats.ClientInterval.
func (h *Handler) RecentClients() (byName map[string]stats.ClientUsage, period time.Duration) {
	for _, s := range h.clients.all() {
		s.info.reportUsage()
	}
	return h.Stats.Clients.Recent(h.Now())
}

func (h *Handler) userExists(name string) bool { return h.auth.Users.Get(name) != nil }

// isAdministrator reports whether a user may close connections or read the cluster's status.
func (h *Handler) isAdministrator(e *acl.Entry) bool {
	return h.mayRun(e, "client|kill") || h.mayRun(e, "cluster|status")
}

// userFields returns the lines of INFO users. Only an administrator sees those of other users.
func userFields(s *Session) (fields []command.Field) {
	h, own := s.h, s.auth.entry.Load()
	all := h.isAdministrator(own)
	for _, u := range h.UserUsage() {
		e := h.auth.Users.Get(u.Name)
		if e == nil || !all && e != own {
			continue
		}
		fields = append(fields, command.Field{"user_" + url.QueryEscape(u.Name), fmt.Sprintf(
			"connections=%d,max_connections=%d,rejected_connections=%d,commands=%d,net_input_bytes=%d,net_output_bytes=%d,"+
				"usec=%d,long_work_usec=%d,long_work_wait_usec=%d",
			u.Connections, h.auth.ClientsMax(e), u.Rejected, u.Commands, u.BytesIn, u.BytesOut,
			u.CommandTime.Microseconds(), u.LongWork.Microseconds(), u.LongWorkWait.Microseconds())})
	}
	return fields
}
