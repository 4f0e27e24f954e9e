package partition

// Defaults for the fields of Limits that users can set.
const (
	DefaultQueueOps   = 16384
	DefaultQueueBytes = 64 << 20
)
