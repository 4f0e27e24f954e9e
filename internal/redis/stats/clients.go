package stats

import (
	"sync"
	"time"
)

const (
	// ClientInterval is how often the connections must add their usage to Clients.
	ClientInterval = 5 * time.Second
	// clientIntervals is the number of complete intervals that Clients keeps, beside the current one.
	clientIntervals = 12
	// clientNamesMax bounds the names in one interval. The connections with further names count for their hosts.
	clientNamesMax     = 10_000
	clientNameBytesMax = 256
)

// ClientUsage is what some connections have used.
type ClientUsage struct {
	Commands, BytesIn, BytesOut int64
	// CommandTime is as in UserUsage.
	CommandTime time.Duration
}

// Plus returns u with another usage added sign times.
func (u ClientUsage) Plus(sign int64, other ClientUsage) ClientUsage {
	return ClientUsage{u.Commands + sign*other.Commands, u.BytesIn + sign*other.BytesIn, u.BytesOut + sign*other.BytesOut,
		u.CommandTime + time.Duration(sign)*other.CommandTime}
}

// Clients holds the usage of the last minute by the connections' names, or else by their hosts. It includes the connections
// that have closed since. It is safe for concurrent use.
type Clients struct {
	mu sync.Mutex
	// intervals is ordered by time. The last one is the current one.
	intervals []clientInterval
}

type clientInterval struct {
	began  time.Time
	byName map[string]ClientUsage
}

// Add counts the usage of a connection since its last call.
func (c *Clients) Add(name, host string, usage ClientUsage, now time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	byName := c.current(now).byName
	name = name[:min(len(name), clientNameBytesMax)]
	if _, known := byName[name]; name == "" || !known && len(byName) >= clientNamesMax {
		name = host
	}
	byName[name] = byName[name].Plus(1, usage)
}

// Recent returns the usage of about the last minute, and the time that it covers.
func (c *Clients) Recent(now time.Time) (byName map[string]ClientUsage, period time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.current(now)
	byName = map[string]ClientUsage{}
	for _, interval := range c.intervals {
		for name, usage := range interval.byName {
			byName[name] = byName[name].Plus(1, usage)
		}
	}
	return byName, now.Sub(c.intervals[0].began)
}

// current begins a new interval if one is due. It requires c.mu.
func (c *Clients) current(now time.Time) clientInterval {
	for len(c.intervals) > 0 && now.Sub(c.intervals[0].began).Abs() >= (clientIntervals+1)*ClientInterval {
		c.intervals = c.intervals[1:]
	}
	if n := len(c.intervals); n == 0 || now.Sub(c.intervals[n-1].began).Abs() >= ClientInterval {
		c.intervals = append(c.intervals, clientInterval{now, map[string]ClientUsage{}})
	}
	return c.intervals[len(c.intervals)-1]
}
