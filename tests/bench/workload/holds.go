package workload

import (
	"fmt"
	"strconv"

	"kahuna/tests/bench/resp"
)

// leaseTTLMs exceeds the length of a run, so that no renewal or expiry is measured.
const leaseTTLMs = "86400000"

// holdSteps returns the steps of worker n for the kind LeasedLock or FencedLock. The commands are those of the recipes
// session-lock and fenced. The names have no hash tag, so they may lie in different partitions.
func (d *respDriver) holdSteps(kind Kind, n int) ([]step, error) {
	name, owner := fmt.Sprint("fenced:", n), lockOwner(n)
	ttl := lockTTLMs
	var asHolder [][]byte
	if kind == LeasedLock {
		lease, err := d.lease(n)
		if err != nil {
			return nil, err
		}
		name, ttl = fmt.Sprint("leased:", n), "0"
		asHolder = command("LEASE", lease, "HOLDER", "0")
	}
	// The check of the reply to LOCK puts the token at this position of KSET and UNLOCK.
	const writeTokenAt, unlockTokenAt = 5, 4
	write := command("KSET", name+":key", "0", "IFHELD", name, "0")
	unlock := append(command("UNLOCK", name, owner, "TOKEN", "0"), asHolder...)
	isToken := increasing()
	keepToken := func(r *resp.Reply) bool {
		token := strconv.AppendInt(nil, r.Int, 10)
		write[writeTokenAt], unlock[unlockTokenAt] = token, token
		return isToken(r)
	}
	steps := []step{{command: append(command("LOCK", name, owner, ttl, "WAIT", lockTTLMs), asHolder...), right: keepToken}}
	if kind == FencedLock {
		steps = append(steps, step{command: write, right: increasing()})
	}
	return append(steps, step{command: unlock, right: isOne}), nil
}

// lease returns the lease of worker n, and grants it on the first call. A worker keeps its lease for all cells, because
// the first lock on a lease costs more than the later ones, and a short round has only a few for each worker.
func (d *respDriver) lease(n int) (string, error) {
	if id, ok := d.leases[n]; ok {
		return id, nil
	}
	c, err := d.dial(n)
	if err != nil {
		return "", err
	}
	defer c.Close()
	var r resp.Reply
	if err := c.Call(&r, "LEASE", "GRANT", leaseTTLMs); err != nil {
		return "", err
	}
	if r.Kind != resp.Integer {
		return "", fmt.Errorf("LEASE GRANT answered %s", &r)
	}
	d.leases[n] = strconv.FormatInt(r.Int, 10)
	return d.leases[n], nil
}
