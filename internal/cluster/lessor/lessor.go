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
//
// If the lease has few names and all lie in its partition, the leader puts both phases into one log
// entry (op.LeaseEnd).
package lessor

import (
	"context"
	"errors"
	"time"

	"kahuna/internal/base/async/taskgroup"
	"kahuna/internal/cluster/partition/locktable"
	"kahuna/internal/cluster/router"
	"kahuna/internal/cluster/tso"
	"kahuna/internal/op"
	"kahuna/txn/coord"
)

// Router sends operations to their partitions. *router.Router implements it.
type Router interface {
	coord.Doer
	Try(ctx context.Context, ops []op.Op) []op.Outcome
	Now(ctx context.Context, n int) (op.Timestamp, error)
	Partition(n op.Name) uint32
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

// unavailable returns the error of a read that can save a write, if that write would fail too after a second timeout.
func unavailable(err error) error {
	if errors.Is(err, router.ErrClusterDown) {
		return err
	}
	return nil
}

// conflictAttempts is how often a transaction is passed to the coordinator, which itself retries
// conflicts for a few seconds.
const conflictAttempts = 3

// Write runs preconditions (op.Precondition) and a final write atomically, with the results of
// Coordinator.Atomic.
func (s *Service) Write(ctx context.Context, ops []op.Op) (results []op.Result, done bool, err error) {
	for attempt := 1; ; attempt++ {
		out, err := s.coord.Run(ctx, &coord.Job{Ops: ops})
		if !errors.Is(err, coord.ErrConflict) || attempt == conflictAttempts {
			return out.Results, out.Done, err
		}
	}
}
