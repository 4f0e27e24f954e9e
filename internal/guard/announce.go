package guard

import (
	"slices"

	"kahuna/internal/op"
)

// rule adds to a Notice what one operation may change.
type rule func(a announcer, o op.Op)

// rows says what each kind of write announces. It must cover every change that can end or shorten a hold, seal, rebind
// or delete a lease, or delete an attachment. In test builds, the state machine checks that for each operation that it
// applies. A kind without a row announces everything.
var rows = []struct {
	announces rule
	kinds     []op.Kind
}{
	{announcer.hold, []op.Kind{op.KindLock, op.KindLockRenew, op.KindUnlock, op.KindLockExtend, op.KindLockExpire, op.KindLockBreak, op.KindLeaseRelease}},
	{announcer.target, []op.Kind{op.KindLeaseGrant, op.KindLeaseSeal, op.KindLeaseDelete, op.KindImport, op.KindDeleteExpired}},
	{announcer.attachment, []op.Kind{op.KindLeaseDetach}},
	{announcer.adoption, []op.Kind{op.KindLeaseRenew}},
	{announcer.nested, []op.Kind{op.KindMulti, op.KindPrepare, op.KindCommitMulti, op.KindLeaseEnd}},
	{announcer.writes, []op.Kind{op.KindPrewrite, op.KindPrewriteSince, op.KindEffects, op.KindBufferedWrite}},
	{announcer.everything, []op.Kind{op.KindDeleteRange}},

	// These only check, add a hold or an attachment, or delete a stale holder record.
	{announcer.nothing, []op.Kind{op.KindGuard, op.KindLockHeld, op.KindLeaseHeld, op.KindLeaseAttach, op.KindLeaseUnattached, op.KindLockImport}},
	// The prewrite has announced what these commit.
	{announcer.nothing, []op.Kind{
		op.KindCommitRecord, op.KindDecideTxn, op.KindPushTxn, op.KindExtendTxn, op.KindResolve, op.KindDeleteRecord, op.KindDeleteOldRecords,
	}},
	// These change no current record. A guard names no partition, so it outlasts splits and merges.
	{announcer.nothing, []op.Kind{
		op.KindSafePoint, op.KindSplit, op.KindRecount, op.KindFence, op.KindFreeze, op.KindUnfreeze, op.KindMerge, op.KindChecksum,
		op.KindCollect, op.KindCollectFrom, op.KindCancelRequest, op.KindReject, op.KindPipeline, op.KindMetaPut, op.KindTimestampBound,
	}},
	// These change only keys and sequences. A key that leaves its lease keeps its attachment.
	{announcer.nothing, []op.Kind{
		op.KindBeginFlush, op.KindEndFlush,
		op.KindSet, op.KindDelete, op.KindExpire, op.KindIncr, op.KindIncrFloat, op.KindAppend, op.KindSetRange, op.KindBitField,
		op.KindPutRaw, op.KindRestore, op.KindStore, op.KindSweepPages, op.KindStagePages,
		op.KindHashSet, op.KindHashDelete, op.KindHashIncr, op.KindHashIncrFloat,
		op.KindListPush, op.KindListPop, op.KindListSet, op.KindListInsert, op.KindListRemove, op.KindListTrim,
		op.KindSetAdd, op.KindSetRemove, op.KindSetPop,
		op.KindSortedAdd, op.KindSortedRemove, op.KindSortedRemoveRange, op.KindSortedPop,
		op.KindStreamAdd, op.KindStreamTrim, op.KindStreamDelete, op.KindStreamSetID,
		op.KindGroupCreate, op.KindGroupSetID, op.KindGroupDestroy, op.KindConsumerCreate, op.KindConsumerDelete,
		op.KindGroupRead, op.KindGroupAck, op.KindGroupClaim, op.KindGroupAutoClaim,
		op.KindSeqCreate, op.KindSeqNext, op.KindSeqSet, op.KindSeqAlter, op.KindSeqDelete,
	}},
}

// rules is rows, indexed by op.Kind.
var rules [256]rule

func init() {
	for _, row := range rows {
		for _, kind := range row.kinds {
			rules[kind] = row.announces
		}
	}
}

// announcer adds the announcements of one operation of an entry to a Notice.
type announcer struct {
	notice *Notice
	offset uint32 // see Announcement
}

func (a announcer) add(o op.Op) {
	switch announces := rules[o.Kind()]; {
	case announces != nil:
		announces(a, o)
	case !o.ReadOnly():
		a.everything(o)
	}
}

func (announcer) nothing(op.Op) {}

func (a announcer) everything(op.Op) { a.notice.Everything = true }

// hold announces only the hold of the operation's owner, so that the attempts of other owners refuse no guard.
func (a announcer) hold(o op.Op) {
	var owner []byte
	switch o := o.(type) {
	case *op.LockAcquire:
		owner = o.Owner
	case *op.LockRenew:
		owner = o.Owner
	case *op.LockRelease:
		owner = o.Owner
	case *op.LockExtend:
		owner = o.Owner
	case *op.LockExpire:
		owner = o.Owner
	case *op.LockBreak:
		if !o.AnyOwner {
			owner = o.Owner
		}
	case *op.LeaseRelease:
		owner = o.Name.Sub
	}
	if len(owner) == 0 {
		a.target(o)
		return
	}
	a.notice.announce(SubCell(o.Target().Key, owner), a.offset)
}

// attachment announces only the attachment that is deleted, so that pruning refuses no guard for the lease's other names.
func (a announcer) attachment(o op.Op) {
	n := o.Target()
	a.notice.announce(SubCell(n.Key, n.Sub), a.offset)
}

// target announces the whole lock or lease of an operation, if it has one.
func (a announcer) target(o op.Op) { a.name(o.Target()) }

func (a announcer) name(n op.Name) {
	switch n.Space {
	case op.SpaceLock, op.SpaceHold, op.SpaceLease, op.SpaceAttach:
		a.notice.announce(CellOf(n.Key), a.offset)
	}
}

// adoption announces a renewal only if it changes the binding.
func (a announcer) adoption(o op.Op) {
	if o.(*op.LeaseRenew).Rebind {
		a.target(o)
	}
}

func (a announcer) nested(o op.Op) {
	for _, sub := range op.MultiOf(o).Ops {
		a.add(sub)
	}
}

// writes announces the versions that a transaction has computed, except for read intents and new attachments.
func (a announcer) writes(o op.Op) {
	if since, ok := o.(*op.PrewriteSince); ok {
		o = &since.Prewrite
	}
	writes, _ := op.WritesOf(o)
	pipelined := false
	if prewrite, ok := o.(*op.Prewrite); ok {
		writes, pipelined = writes[:max(0, len(writes)-int(prewrite.ReadIntents))], prewrite.Pipelined
	}
	for i := range writes {
		if w := &writes[i]; w.Name.Space != op.SpaceAttach || mayDelete(w, pipelined) {
			a.name(w.Name)
		}
	}
}

func mayDelete(w *op.Write, pipelined bool) bool {
	if !pipelined {
		return w.Deleted
	}
	versions, err := op.DecodePipelinedWrites(w.Value)
	return err != nil || slices.ContainsFunc(versions, func(v op.PipelinedWrite) bool { return v.Deleted })
}
