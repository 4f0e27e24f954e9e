package client

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"sync"
	"time"

	"kahuna/internal/op"
)

// Any node serves any request, but forwards it unless it leads the partition. The routes only save
// that round trip, so one that is missing or outdated does no harm. A route to a leader that freezes must
// not delay a request for longer than the election does; see awaitSuccessor.
//
// The pool never connects to an address that a server reports, which may be unreachable from here. It
// asks each of its own addresses for the ID of its node, and the current address for the leaders.

const (
	// The routes are read again after both this time and this number of requests, so a pool that is
	// idle or short-lived opens no connections for them.
	routesInterval = 2 * time.Second
	routesRequests = 8
	// routesRefusedInterval replaces routesInterval if the user may not read the routes.
	routesRefusedInterval = 10 * time.Minute
	// successorInterval is how often the pool asks for the successor of a leader that does not respond.
	successorInterval = 100 * time.Millisecond
)

// currentAddr stands for the index of the pool's current address.
const currentAddr = -1

// routes maps slots to the pool's addresses. Pool.mu guards it.
type routes struct {
	leaders []slotLeader // in slot order
	// nodes has the ID of the node at each address. It is empty if the address has not answered the
	// last refresh, or has failed since.
	nodes []string

	requests   int       // since the last refresh began
	due        time.Time // the earliest time of the next refresh
	refreshing bool
}

// hasLeader reports whether the node at an address leads a partition.
func (r *routes) hasLeader(addr int) bool { return r.roleOf(addr).leads() }

// complete reports whether the address of every leader is known.
func (r *routes) complete() bool {
	return !slices.ContainsFunc(r.leaders, func(l slotLeader) bool { return !slices.Contains(r.nodes, l.node) })
}

// slotLeader is the leader of the slots after the previous element's, up to and including last.
type slotLeader struct {
	last int64
	node string
}

func (p *Pool) usesRoutes() bool { return len(p.o.Addrs) > 1 && !p.o.NoRouting && !p.o.Spread }

// leaderAt returns the ID of a slot's leader, or "".
func leaderAt(leaders []slotLeader, slot int64) string {
	i, _ := slices.BinarySearchFunc(leaders, slot, func(l slotLeader, slot int64) int { return cmp.Compare(l.last, slot) })
	if i == len(leaders) {
		return ""
	}
	return leaders[i].node
}

// role is what the routes have said about the node at an address.
type role struct {
	node    string
	leaders []slotLeader
	// busy is set if the pool has enough requests to keep its routes fresh.
	busy bool
}

func (r *routes) roleOf(addr int) role {
	return role{node: r.nodes[addr], leaders: r.leaders, busy: r.refreshing || time.Since(r.due) < routesInterval}
}

func (p *Pool) roleOf(addr int) role {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.routes.roleOf(addr)
}

func (r role) leads() bool {
	return r.node != "" && slices.ContainsFunc(r.leaders, func(l slotLeader) bool { return l.node == r.node })
}

// replacedIn reports whether newer routes give one of the node's partitions another leader.
func (r role) replacedIn(newer []slotLeader) bool {
	return slices.ContainsFunc(r.leaders, func(l slotLeader) bool {
		successor := leaderAt(newer, l.last)
		return l.node == r.node && successor != "" && successor != r.node
	})
}

// awaitSuccessor returns when ctx ends, or when another address reports that a leader has been replaced. Meanwhile, no
// further requests are routed to that leader.
func (p *Pool) awaitSuccessor(ctx context.Context, suspect int, r role) {
	p.mu.Lock()
	p.routes.nodes[suspect] = ""
	p.mu.Unlock()
	for addr := (suspect + 1) % len(p.o.Addrs); ; addr = (addr + 1) % len(p.o.Addrs) {
		if addr == suspect {
			continue
		}
		if p.readRoutes(ctx, addr, true) == nil && r.replacedIn(p.roleOf(addr).leaders) || !sleep(ctx, successorInterval) {
			return
		}
	}
}

// leaderOf returns the index of the address of a name's leader, or currentAddr.
func (p *Pool) leaderOf(name string) int {
	if name == "" || !p.usesRoutes() {
		return currentAddr
	}
	slot := int64(op.Slot([]byte(name)))
	p.mu.Lock()
	defer p.mu.Unlock()
	r := &p.routes
	leader := leaderAt(r.leaders, slot)
	if leader == "" || leader == r.nodes[p.next] {
		return currentAddr
	}
	if addr := slices.Index(r.nodes, leader); addr >= 0 {
		return addr
	}
	return currentAddr
}

// refreshRoutesIfDue counts a request that could use a route, and may start a refresh in the background.
func (p *Pool) refreshRoutesIfDue() {
	if !p.usesRoutes() {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	r := &p.routes
	r.requests++
	if r.refreshing || r.requests < routesRequests || time.Now().Before(r.due) || p.open.Err() != nil {
		return
	}
	r.requests, r.refreshing = 0, true
	var addrs []int
	for addr, node := range r.nodes {
		// The ID at an address rarely changes, so it is not worth a new connection.
		if addr == p.next || node == "" || len(p.idle[addr]) > 0 || r.hasLeader(addr) || !r.complete() {
			addrs = append(addrs, addr)
		}
	}
	go p.refreshRoutes(addrs, p.next)
}

// refreshRoutes asks the addresses at once, so one that does not respond delays no other.
func (p *Pool) refreshRoutes(addrs []int, current int) {
	var asking sync.WaitGroup
	var err error
	for _, addr := range addrs {
		asking.Go(func() {
			if failed := p.readRoutes(p.open, addr, addr == current); addr == current {
				err = failed
			}
		})
	}
	asking.Wait()
	interval := routesInterval
	if err != nil && !Unchanged(err) && !Uncertain(err) {
		interval = routesRefusedInterval
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.routes.due, p.routes.refreshing = time.Now().Add(interval), false
}

// readRoutes reads the ID of the node at an address and, if withLeaders is set, the leaders.
func (p *Pool) readRoutes(ctx context.Context, addr int, withLeaders bool) error {
	c := p.get(addr)
	defer p.put(c)
	ctx, cancel := context.WithTimeout(ctx, c.o.DialTimeout)
	defer cancel()
	commands := [][]string{{"CLUSTER", "MYID"}}
	if withLeaders {
		commands = append(commands, []string{"CLUSTER", "SLOTS"})
	}
	replies, err := c.pipelineHere(ctx, commands)
	p.mu.Lock()
	defer p.mu.Unlock()
	if withLeaders {
		p.routes.leaders = nil
	}
	if err := cmp.Or(err, firstError(replies)); err != nil {
		p.routes.nodes[addr] = ""
		c.Close()
		return err
	}
	p.routes.nodes[addr] = replies[0].Text
	if withLeaders {
		p.routes.leaders = parseLeaders(replies[1])
	}
	return nil
}

// pipelineHere is Pipeline, but does not try another address.
func (c *Client) pipelineHere(ctx context.Context, commands [][]string) ([]Reply, error) {
	if c.conn == nil {
		if err := c.dial(ctx); err != nil {
			return nil, &UnreachableError{err}
		}
	}
	return c.Pipeline(ctx, commands...)
}

// parseLeaders converts a reply to CLUSTER SLOTS, which covers all slots in order. It returns nil if
// the reply has another form.
func parseLeaders(slots Reply) (leaders []slotLeader) {
	for _, r := range slots.Parts {
		if len(r.Parts) < 3 || len(r.Parts[2].Parts) < 3 || r.Parts[2].Parts[2].Text == "" {
			return nil
		}
		leaders = append(leaders, slotLeader{r.Parts[1].Int, r.Parts[2].Parts[2].Text})
	}
	return leaders
}

// nameOf returns the name by which a command is routed, or "" if it goes to the current address.
func nameOf(args []string) string {
	if len(args) < 2 {
		return ""
	}
	command := strings.ToUpper(args[0])
	if command == "LEASE" && len(args) > 2 && !strings.EqualFold(args[1], "GRANT") && !strings.EqualFold(args[1], "SCAN") {
		return args[2]
	}
	if _, found := slices.BinarySearch(nameFirst, command); found {
		return args[1]
	}
	return ""
}

// nameFirst lists the common commands whose first argument is a key, a lock or a sequence. It has none
// that uses state of one node, such as a cursor or a cached script.
var nameFirst = slices.Sorted(strings.FieldsSeq(`
	KGET KSET KDEL KHISTORY
	LOCK UNLOCK LOCKASSERT LOCKEXTEND LOCKBREAK LOCKINFO LOCKQUEUE LOCKHISTORY
	SEQCREATE SEQALTER SEQNEXT SEQGET SEQSET SEQDEL
	GET GETDEL GETEX GETSET GETRANGE SET SETNX SETEX PSETEX SETRANGE APPEND STRLEN MGET MSET
	INCR INCRBY INCRBYFLOAT DECR DECRBY GETBIT SETBIT BITCOUNT BITFIELD
	DEL UNLINK EXISTS TYPE EXPIRE PEXPIRE EXPIREAT PEXPIREAT PERSIST TTL PTTL
	HGET HMGET HGETALL HKEYS HVALS HLEN HEXISTS HSET HSETNX HMSET HDEL HINCRBY HINCRBYFLOAT
	LPUSH RPUSH LPOP RPOP BLPOP BRPOP LMOVE BLMOVE LLEN LINDEX LRANGE LSET LREM LTRIM
	SADD SREM SPOP SCARD SISMEMBER SMISMEMBER SMEMBERS
	ZADD ZREM ZINCRBY ZCARD ZCOUNT ZSCORE ZRANK ZRANGE ZRANGEBYSCORE ZREMRANGEBYSCORE ZPOPMIN ZPOPMAX BZPOPMIN BZPOPMAX
	XADD XACK XDEL XTRIM XLEN XRANGE XREVRANGE XPENDING XCLAIM XAUTOCLAIM`))
