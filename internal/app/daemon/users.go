package daemon

import (
	"strconv"
	"strings"

	"kahuna/commands"
	"kahuna/internal/base/cpugate"
	"kahuna/internal/cluster/status/health"
	"kahuna/internal/redis/stats"
)

// otherUsers is the label of the users that have none of their own. No user's name contains a space.
const otherUsers = "other users"

// userLabel returns a printable form of a user's name. Different names have different labels.
func userLabel(name string) string {
	quoted := strconv.Quote(name)
	return strings.ReplaceAll(quoted[1:len(quoted)-1], `\"`, `"`)
}

func userTotals(h *commands.Handler) (all []health.UserTotals) {
	for _, u := range h.UserUsage() {
		all = append(all, health.UserTotals{
			Name: userLabel(u.Name), Connections: u.Connections, Commands: float64(u.Commands),
			BytesIn: float64(u.BytesIn), BytesOut: float64(u.BytesOut),
			CommandTime: u.CommandTime.Seconds(), LongWork: u.LongWork.Seconds(), LongWorkWait: u.LongWorkWait.Seconds(),
		})
	}
	return all
}

func (k *kahunaNode) userMetrics(e *scrape) {
	connections := e.add("user_connections", "Client connections by user. Users beyond the first 100 are summed as other users.", "user")
	rejected := e.add("user_connections_rejected_total", "Connections refused because of ACL SETLIMIT.", "user")
	calls := e.add("user_commands_total", "Commands received, by user.", "user")
	received := e.add("user_received_bytes_total", "Bytes received from clients, by user.", "user")
	sent := e.add("user_sent_bytes_total", "Bytes sent to clients, by user.", "user")
	took := e.add("user_command_seconds_total", "Time in which a user's connections had commands in progress, excluding time spent blocked.", "user")
	worked := e.add("user_long_work_seconds_total",
		"Time of scans, large reads and long scripts on this node. It includes the pseudo-users node work and tls handshakes.", "user")
	waited := e.add("user_long_work_wait_seconds_total", "Time that such work waited for a core.", "user")
	add := func(u *stats.UserUsage, label string) {
		connections.gauge(float64(u.Connections), label)
		rejected.counter(float64(u.Rejected), label)
		calls.counter(float64(u.Commands), label)
		received.counter(float64(u.BytesIn), label)
		sent.counter(float64(u.BytesOut), label)
		took.counter(u.CommandTime.Seconds(), label)
		worked.counter(u.LongWork.Seconds(), label)
		waited.counter(u.LongWorkWait.Seconds(), label)
	}
	var others stats.UserUsage
	for _, u := range k.handler.Load().UserUsage() {
		if u.Labelled {
			add(&u, userLabel(u.Name))
		} else {
			others.Add(&u)
		}
	}
	add(&others, otherUsers)
	long := k.gate.Usage()
	for _, name := range []string{cpugate.Node, cpugate.Handshakes} {
		worked.counter(long[name].Held.Seconds(), name)
		waited.counter(long[name].Waited.Seconds(), name)
	}
}
