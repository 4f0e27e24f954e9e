package health

import (
	"cmp"
	"maps"
	"slices"
)

// A node reports more clients than a report shows, so that the sums of those shown are complete.
const (
	clientsSent  = 100
	clientsShown = 5
)

// Client is the usage in the last minute of the connections with one name, or of those from one host that have none. The
// rates are as in User.
type Client struct {
	Name        string  `json:"name"`
	Commands    float64 `json:"commands_per_second"`
	BytesIn     float64 `json:"received_bytes_per_second"`
	BytesOut    float64 `json:"sent_bytes_per_second"`
	CommandTime float64 `json:"command_seconds_per_second"`
}

func (c Client) plus(other Client) Client {
	return Client{other.Name, c.Commands + other.Commands, c.BytesIn + other.BytesIn, c.BytesOut + other.BytesOut, c.CommandTime + other.CommandTime}
}

// busiestClients adds up the entries with the same name, and returns the first n. A client can load a cluster with many
// commands, with large ones or with slow ones, so it ranks by the largest of its three shares.
func busiestClients(clients []Client, n int) []Client {
	var total Client
	byName := map[string]Client{}
	for _, c := range clients {
		total = total.plus(c)
		byName[c.Name] = byName[c.Name].plus(c)
	}
	share := func(c Client) float64 {
		return max(c.Commands/cmp.Or(total.Commands, 1), c.CommandTime/cmp.Or(total.CommandTime, 1),
			(c.BytesIn+c.BytesOut)/cmp.Or(total.BytesIn+total.BytesOut, 1))
	}
	ranked := slices.SortedFunc(maps.Values(byName), func(a, b Client) int {
		return cmp.Or(cmp.Compare(share(b), share(a)), cmp.Compare(a.Name, b.Name))
	})
	return ranked[:min(n, len(ranked))]
}

// ShowClients sets Clients. Call it only for a user who may list the connections.
func (r *Report) ShowClients() { r.Clients = busiestClients(r.clients, clientsShown) }
