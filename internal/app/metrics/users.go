package metrics

import (
	"strconv"
	"strings"

	"kahuna/internal/base/cpugate"
	"kahuna/internal/redis/stats"
)

// otherUsers is the label of the users that have none of their own. No user's name contains a space.
const otherUsers = "other users"

// UserLabel returns a printable form of a user's name. Different names have different labels.
func UserLabel(name string) string {
	quoted := strconv.Quote(name)
	return strings.ReplaceAll(quoted[1:len(quoted)-1], `\"`, `"`)
}

func (c *Collector) userMetrics(e *scrape) {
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
	for _, u := range c.Handler.UserUsage() {
		if u.Labelled {
			add(&u, UserLabel(u.Name))
		} else {
			others.Add(&u)
		}
	}
	add(&others, otherUsers)
	long := c.Gate.Usage()
	for _, name := range []string{cpugate.Node, cpugate.Handshakes} {
		worked.counter(long[name].Held.Seconds(), name)
		waited.counter(long[name].Waited.Seconds(), name)
	}
}
