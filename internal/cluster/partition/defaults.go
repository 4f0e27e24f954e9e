package partition

// DefaultWaitersMax is the default of WaiterQuota.Max.
const DefaultWaitersMax = 65536

// DefaultLimits returns the limits of a server with the default settings. A single operation may be
// larger than EntryBytes, up to router.EntryBytesMax.
func DefaultLimits() Limits {
	return Limits{QueueOps: 16384, QueueBytes: 64 << 20, EntryOps: 1024, EntryBytes: 1 << 20, LockWaiters: 16384}
}
