package conformance

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"iter"
	"os"
	"strconv"
	"strings"
	"sync"
	"time"

	"kahuna/client"
)

// goAgentVariable makes the test binary the agent of the Go client.
const goAgentVariable = "KAHUNA_TEST_AGENT"

// goAgent holds the objects that requests have created, by request ID.
type goAgent struct{ objects, fences sync.Map }

// renewable is a Hold, a Lease or a Leadership.
type renewable interface{ Context() context.Context }

func runGoAgent() {
	var a goAgent
	var writing sync.Mutex
	cancels := map[int]context.CancelFunc{}
	for input := json.NewDecoder(os.Stdin); ; {
		var r request
		if input.Decode(&r) != nil {
			return
		}
		ctx := context.Background()
		if r.Cancellable {
			ctx, cancels[r.ID] = context.WithCancel(ctx)
		}
		if r.Op == "cancel" {
			cancels[r.On]()
		}
		go func() {
			value, err := a.execute(ctx, r)
			result := response{ID: r.ID, Value: fmt.Sprint(value)}
			if err != nil {
				result = response{ID: r.ID, Error: errorKind(err), Message: err.Error()}
			}
			writing.Lock()
			defer writing.Unlock()
			json.NewEncoder(os.Stdout).Encode(result)
		}()
	}
}

func errorKind(err error) string {
	_, fromServer := errors.AsType[*client.ServerError](err)
	switch {
	case errors.Is(err, context.Canceled):
		return cancelled
	case errors.Is(err, client.ErrHeld):
		return held
	case errors.Is(err, client.ErrLost):
		return lost
	case errors.Is(err, client.ErrCondition):
		return condition
	case errors.Is(err, client.ErrCollected):
		return collected
	case client.Uncertain(err):
		return uncertain
	case client.Unchanged(err), errors.Is(err, context.DeadlineExceeded):
		return unavailable
	case fromServer:
		return rejected
	}
	return "unknown"
}

func (a *goAgent) object(id int) any {
	object, _ := a.objects.Load(id)
	return object
}

func (a *goAgent) execute(ctx context.Context, r request) (any, error) {
	switch on := a.object(r.On).(type) {
	case *client.Pool:
		return a.onPool(ctx, on, r)
	case func() string:
		return on(), nil
	case renewable:
		return onRenewable(ctx, on, r)
	case func() (string, error):
		var lines []string
		for range r.Count {
			line, err := on()
			if err != nil {
				return nil, err
			}
			lines = append(lines, line)
		}
		return strings.Join(lines, "\n"), nil
	}
	if r.Op == "cancel" {
		return "", nil
	}
	options, err := optionsOf(r)
	a.objects.Store(r.ID, client.NewPool(options))
	return "", err
}

func optionsOf(r request) (client.Options, error) {
	o := client.Options{Addrs: r.Addrs, User: r.User, Password: r.Password, DB: r.DB}
	if r.CA == "" {
		return o, nil
	}
	if r.Key != "" {
		files, err := client.LoadTLSFiles(r.CA, r.CA, r.Key)
		o.TLSFiles = files
		return o, err
	}
	certificate, err := os.ReadFile(r.CA)
	o.TLS = &tls.Config{RootCAs: x509.NewCertPool()}
	o.TLS.RootCAs.AppendCertsFromPEM(certificate)
	return o, err
}

func (a *goAgent) onPool(ctx context.Context, pool *client.Pool, r request) (any, error) {
	ttl := time.Duration(r.TTL) * time.Millisecond
	lease, _ := a.object(r.Lease).(*client.Lease)
	switch r.Op {
	case "close":
		pool.Close()
		return "", nil
	case "lock":
		wait := time.Duration(r.Wait) * time.Millisecond
		if r.Wait == forever {
			wait = client.Forever
		}
		hold, err := pool.Acquire(ctx, client.LockRequest{Names: []string{r.Name}, TTL: ttl, Wait: wait, Shared: r.Shared, Permits: r.Permits, Lease: lease})
		if err != nil {
			return nil, err
		}
		a.objects.Store(r.ID, hold)
		a.fences.Store(r.ID, client.IfHeld(r.Name, hold.Token()))
		return hold.Token(), nil
	case "lease":
		lease, err := pool.Grant(ctx, ttl)
		if err != nil {
			return nil, err
		}
		a.objects.Store(r.ID, lease)
		return lease.ID(), nil
	case "adopt":
		id, _ := strconv.ParseInt(r.Value, 10, 64)
		lease, err := pool.Adopt(ctx, id)
		if err != nil {
			return nil, err
		}
		a.objects.Store(r.ID, lease)
		return lease.ID(), nil
	case "campaign":
		election := pool.Election(r.Name, ttl)
		if lease != nil {
			election = lease.Election(r.Name)
		}
		leadership, err := election.Campaign(ctx, r.Value)
		if err != nil {
			return nil, err
		}
		a.objects.Store(r.ID, leadership)
		return leadership.Token(), nil
	case "get":
		kv, err := pool.Get(ctx, r.Name)
		if errors.Is(err, client.ErrNotFound) {
			return "", nil
		}
		return kv.Value, err
	case "set":
		var options []client.WriteOption
		if lease != nil {
			options = append(options, client.WithLease(lease.ID()))
		}
		if fence, fenced := a.fences.Load(r.Fence); fenced {
			options = append(options, fence.(client.WriteOption))
		}
		return pool.Set(ctx, r.Name, r.Value, options...)
	case "transfer":
		o := client.TxnOptions{Pessimistic: r.Pessimistic, Timeout: time.Duration(r.Wait) * time.Millisecond}
		return "", pool.TxnWith(ctx, o, func(tx *client.Tx) error { // It ignores errors, which must not matter.
			tx.Do(ctx, "DECR", r.Name+"from")
			to, _ := tx.Get(ctx, r.Name+"to")
			tx.Set(ctx, r.Name+"to", incremented(to.Value, r.Value))
			return nil
		})
	case "next":
		return pool.Sequence(r.Name).Next(ctx)
	case "reserve":
		numbers, err := pool.Sequence(r.Name).Reserve(ctx, int64(r.Count))
		return fmt.Sprint(numbers.First, numbers.Last, numbers.Step), err
	case "snapshot":
		keys, timestamp, err := pool.List(ctx, r.Name)
		line := fmt.Sprint(timestamp)
		for _, kv := range keys {
			line += " " + kv.Key + "=" + kv.Value
		}
		return line, err
	case "watch":
		a.objects.Store(r.ID, pull(pool.Watch(ctx, r.Name, r.Since), formatCommit))
		return "", nil
	case "mirror":
		describe, err := openMirror(ctx, pool, r.Name)
		a.objects.Store(r.ID, describe)
		return "", err
	case "observe":
		a.objects.Store(r.ID, pull(pool.Election(r.Name, 0).Observe(ctx), func(l client.Leader) string { return l.Value }))
		return "", nil
	}
	return nil, fmt.Errorf("unknown operation %q", r.Op)
}

// openMirror returns a function that describes a mirror: its age in milliseconds, and a line for each state that it has had.
func openMirror(ctx context.Context, pool *client.Pool, prefix string) (describe func() string, err error) {
	var mu sync.Mutex
	var states []string
	mirror, err := pool.Mirror(ctx, prefix, func(m *client.Mirror) {
		var keys []string
		for _, kv := range m.List() {
			keys = append(keys, strings.TrimPrefix(kv.Key, prefix)+"="+cmp.Or(kv.Value, "?"))
		}
		mu.Lock()
		defer mu.Unlock()
		states = append(states, strings.Join(keys, " "))
	})
	return func() string {
		age := mirror.Age().Milliseconds() + 1
		mu.Lock()
		defer mu.Unlock()
		return fmt.Sprint(age, "\n", strings.Join(states, "\n"))
	}, err
}

func onRenewable(ctx context.Context, on renewable, r request) (any, error) {
	switch r.Op {
	case "valid":
		return on.Context().Err() == nil, nil
	case "ended":
		<-on.Context().Done()
		return nil, context.Cause(on.Context())
	case "proclaim":
		return "", on.(*client.Leadership).Proclaim(ctx, r.Value)
	}
	switch on := on.(type) {
	case *client.Hold:
		return "", on.Unlock(ctx)
	case *client.Lease:
		return "", on.Revoke(ctx)
	}
	return "", on.(*client.Leadership).Resign(ctx)
}

// pull returns a function that returns the next item as a line. The iterator ends with the process.
func pull[T any](items iter.Seq2[T, error], format func(T) string) func() (string, error) {
	next, _ := iter.Pull2(items)
	return func() (string, error) {
		item, err, _ := next()
		return format(item), err
	}
}

func formatCommit(commit client.Commit) string {
	line := fmt.Sprint(commit.Timestamp)
	for _, change := range commit.Changes {
		line += " " + change.Key
		if !change.Deleted {
			line += "=" + change.Value
		}
	}
	return line
}
