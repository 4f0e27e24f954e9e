// Package lessor runs the parts of leases that span partitions: attaching a name, releasing all
// names of a lease that has ended, and deleting stale attachments. It also renews the leases that
// are bound to this node's connections, and ends the lock waits of leases that have ended.
//
// The rules are in package leases, and the leader of a lease's partition times it (see
// locktable.LeaseTask). A lease ends in two phases:
//
//  1. Seal its record. From then on its list of names can only shrink.
//  2. Release the names and delete the record, in one transaction.
//
// Any node may run phase 2, and the node of the partition's leader repeats it until the record is
// gone. A command that finds a sealed lease calls Finish before it reports the end, so to clients a
// lease ends at the timestamp of phase 2.
package lessor

import (
	"cmp"
	"context"
	"errors"
	"time"

	"kahuna/internal/base/async/taskgroup"
	"kahuna/internal/cluster/partition/locktable"
	"kahuna/internal/cluster/router"
	"kahuna/internal/cluster/tso"
	"kahuna/internal/cluster/upgrade/clusterversion"
	"kahuna/internal/op"
	"kahuna/txn/coord"
)

// Router sends operations to their partitions. *router.Router implements it.
type Router interface {
	coord.Doer
	Try(ctx context.Context, ops []op.Op) []op.Outcome
	Now(ctx context.Context, n int) (op.Timestamp, error)
	Partition(n op.Name) uint32
	Version() *clusterversion.Tracker
}

// Coordinator runs transactions. *coord.Coordinator implements it.
type Coordinator interface {
	Run(ctx context.Context, j *coord.Job) (coord.Outcome, error)
	Atomic(ctx context.Context, ops []op.Op, watches []op.ReadVersion) (results []op.Result, done bool, err error)
	AtomicDisjoint(ctx context.Context, ops []op.Op) (results []op.Result, done bool, err error)
	Snapshot(ctx context.Context, at op.Timestamp) (coord.Doer, op.Timestamp, error)
}

// Service is one node's lessor. It is safe for concurrent use.
type Service struct {
	router  Router
	coord   Coordinator
	ctx     context.Context
	cancel  context.CancelFunc
	running taskgroup.Group

	ids    tso.IDCache
	jobs   jobs
	names  nameMutexes
	keeper keeper
	waits  *Waits
}

// New returns a Service, which the caller must close. waits must belong to no other Service.
func New(r Router, c Coordinator, waits *Waits) *Service {
	s := &Service{router: r, coord: c, waits: waits}
	s.ids = tso.IDCache{Allocate: r.Now, BlockSize: idsAhead}
	s.ctx, s.cancel = context.WithCancel(context.Background())
	s.jobs = jobs{s: s, byKey: map[jobKey]*job{}}
	s.keeper = keeper{s: s, epoch: time.Now(), due: map[time.Duration]map[*kept]struct{}{}}
	waits.s = s
	return s
}

// Close stops the background work and waits for it. Other nodes finish what it leaves.
func (s *Service) Close() {
	s.cancel()
	s.running.Wait()
}

// Due schedules a task of a partition that this node leads. It does not block.
func (s *Service) Due(id op.LeaseID, task locktable.LeaseTask) {
	if task == locktable.CancelWaiters {
		s.waits.announce(id)
		return
	}
	s.jobs.enqueue(jobKey{id, task})
}

// admin is the caller of the lessor's own operations.
var admin = op.Caller{Admin: true}

// idsAhead is the number of lease IDs that a node allocates at a time.
const idsAhead = 1024

// CachedID returns an unused lease ID, or 0 if that would need a request to the oracle.
func (s *Service) CachedID() op.LeaseID {
	return op.LeaseID(s.ids.Cached())
}

// NewID returns an unused lease ID.
func (s *Service) NewID(ctx context.Context) (op.LeaseID, error) {
	id, err := s.ids.Next(ctx)
	return op.LeaseID(id), err
}

// NewIDNear is NewID for a lease in the partition that now owns a name. The ID alone determines where
// a lease is stored, so it skips IDs. Each costs a timestamp, so after idsAhead of them it accepts any
// partition.
func (s *Service) NewIDNear(ctx context.Context, near op.Name) (op.LeaseID, error) {
	for tries := 1; ; tries++ {
		id, err := s.NewID(ctx)
		if err != nil || tries == idsAhead || s.SharePartition(id.Name(), near) {
			return id, err
		}
	}
}

// SharePartition reports whether one partition owns both names, as far as this node knows.
func (s *Service) SharePartition(a, b op.Name) bool {
	return s.router.Partition(a) == s.router.Partition(b)
}

// Contended reports whether an acquisition on a lease would need an intent on a lock that others are using. It would
// probably fail, and its intent would delay their grants and releases. The result is only a hint.
func (s *Service) Contended(ctx context.Context, o *op.LockAcquire) (bool, error) {
	if s.names.inUse(o.Target()) {
		return true, nil
	}
	if s.SharePartition(o.Lease.Name(), o.Target()) {
		return false, nil
	}
	out := s.router.Try(ctx, []op.Op{
		&op.LockQueue{Name: o.Name, Limit: 1}, &op.Version{Name: o.Target()}, &op.LockInfo{Name: o.Name, Owner: o.Owner},
	})
	queue, record, ownHold := &out[0], &out[1], &out[2]
	if ownHold.Found { // A holder needs no place in the queue, which may be full.
		return false, nil
	}
	taken := record.Found && !o.Shared && o.Permits <= 1
	return len(queue.Sub) > 0 || queue.PendingGrants() > 0 || record.Status == op.Conflict || taken, unavailable(cmp.Or(queue.Err, record.Err))
}

// unavailable returns the error of a read that can save a write, if that write would fail too after a second timeout.
func unavailable(err error) error {
	if errors.Is(err, router.ErrClusterDown) {
		return err
	}
	return nil
}

// Released reports whether a release finds no hold, and has then raised its barrier. It writes no intent, so the
// repetition of a slow release does not delay the lock's next holder. After false, the caller must run the release.
func (s *Service) Released(ctx context.Context, o *op.LockRelease) (bool, error) {
	info := &op.LockInfo{Name: o.Name, Owner: o.Owner}
	barrier := &op.LockRelease{Name: o.Name, Owner: o.Owner, Token: 1} // No hold has this token.
	for _, ops := range [][]op.Op{{info}, {barrier, info}} {           // A grant can come between the first read and the barrier.
		results, err := do(ctx, s.router, ops...)
		if err != nil || results[len(ops)-1].Found {
			return false, unavailable(err)
		}
	}
	return true, nil
}

// conflictAttempts is how often a transaction is passed to the coordinator, which itself retries
// conflicts for a few seconds.
const conflictAttempts = 3

// Write runs preconditions (op.Precondition) and a final write atomically, with the results of
// Coordinator.Atomic.
//
// The first precondition is evaluated at the commit point and needs no intent, so any number of writes can
// share it. If the other operations are in another partition, they need intents. This node then runs
// one such write per name at a time, because they would only abort each other. Leaving that to the
// leaders' latches takes a quarter more CPU time, and would also latch the shared precondition. A write
// that meets a pessimistic lock gives up its names, so that all such writes wait at the same time.
func (s *Service) Write(ctx context.Context, ops []op.Op) (results []op.Result, done bool, err error) {
	var unlocks []func()
	unlockAll := func() {
		for _, unlock := range unlocks {
			unlock()
		}
		unlocks = nil
	}
	defer unlockAll()
	primary := s.router.Partition(ops[0].Target())
	for _, o := range ops[1:] {
		if n := o.Target(); s.router.Partition(n) != primary {
			unlock, err := s.names.lock(ctx, n)
			if err != nil {
				return nil, false, err
			}
			unlocks = append(unlocks, unlock)
		}
	}
	for attempt := 1; ; attempt++ {
		out, err := s.coord.Run(ctx, &coord.Job{Ops: ops, BeforeWait: unlockAll})
		if !errors.Is(err, coord.ErrConflict) || attempt == conflictAttempts {
			return out.Results, out.Done, err
		}
	}
}
