package command

// Limits bounds the requests of a client. A zero field selects the default.
type Limits struct {
	NameBytes      int   // size of a key, lock or sequence name, owner or idempotency key
	ValueBytes     int   // size of a value
	BatchOps       int   // operations per Backend call
	BatchReads     int   // reads per Backend call, whose results are in memory together
	QueuedCommands int   // commands in one MULTI
	QueuedBytes    int   // memory of the arguments in one MULTI
	Watches        int   // keys per session in WATCH or BLPOP
	FeedWatches    int   // watches per session in KWATCH
	Subscriptions  int   // subscriptions of all kinds per session
	TrackedKeys    int   // keys in the node's tracking table
	ReplyBytes     int   // size of a reply with many values (MGET, KEYS, EXEC)
	HistoryItems   int   // versions in one KHISTORY reply
	LockTTLMilli   int64 // duration of a lease
	HoldTTLMilli   int64 // duration of a history hold
	LockWaitMilli  int64 // duration of a blocking command
	IdemMilli      int64 // retention of a SEQNEXT ... IDEM result

	TransactionBytes int // memory that one transaction keeps of its reads and writes
}

// Limits of one page of KPREFIX, KRANGE, KCHANGES and the SCAN commands.
const PageItemsMax, PageBytesMax = 10_000, 8 << 20

// WithDefaults returns l with the defaults for its zero fields.
func (l Limits) WithDefaults() Limits {
	orDefault(&l.NameBytes, 8<<10)
	orDefault(&l.ValueBytes, 4<<20)
	orDefault(&l.BatchOps, 512)
	orDefault(&l.BatchReads, 128)
	orDefault(&l.QueuedCommands, 100_000)
	orDefault(&l.QueuedBytes, 64<<20)
	orDefault(&l.TransactionBytes, 64<<20)
	orDefault(&l.Watches, 4096)
	orDefault(&l.FeedWatches, 100_000)
	orDefault(&l.Subscriptions, 10_000)
	orDefault(&l.TrackedKeys, 1_000_000)
	orDefault(&l.ReplyBytes, 256<<20)
	orDefault(&l.HistoryItems, 10_000)
	orDefault(&l.LockTTLMilli, 30*dayMilli)
	orDefault(&l.HoldTTLMilli, 7*dayMilli)
	orDefault(&l.LockWaitMilli, dayMilli)
	orDefault(&l.IdemMilli, dayMilli)
	return l
}

const dayMilli = 24 * 60 * 60 * 1000

func orDefault[T int | int64](limit *T, byDefault T) {
	if *limit <= 0 {
		*limit = byDefault
	}
}
