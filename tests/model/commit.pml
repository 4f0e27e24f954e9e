/*
 * A model of the three commit points of txn/commit, and of their common recovery.
 *
 * One transaction writes a key in each of two partitions. Part 0 is the primary. The processes are
 * the two parts and the commit point, which can arrive at any time after they were sent; the
 * coordinator, which can lose a response and crash between any two steps; an operation that meets an
 * intent; the search for abandoned records; and a snapshot reader. Verdict checks the result once they
 * have all ended or are blocked.
 *
 * Each atomic block is one log entry or one read. A read waits for the entries in flight, so the
 * model checks an entry's timestamp in the step that applies it. Records, intents and the max read
 * timestamp follow their keys through splits, merges and elections, and the oracle never goes back,
 * so the model has none of these events.
 */

#define GUARD_WRITE_ABOVE_READS     1  /* an entry's timestamps are above the reads already served */
#define GUARD_HIGHEST_TIMESTAMP     2  /* the commit timestamp is the highest of the parts */
#define GUARD_EXPIRY                3  /* what was read must not expire by the commit timestamp */
#define GUARD_REFUSE_AFTER_DEADLINE 4  /* a part is refused after the deadline */
#define GUARD_REFUSE_AFTER_ABORT    5  /* a part is refused if it finds a record */
#define GUARD_READ_AT_TIMESTAMP     6  /* recovery reads the parts at a fresh timestamp */
#define GUARD_AWAIT_DEADLINE        7  /* a missing part aborts only after the deadline */
#define GUARD_RECORD_DECISION       8  /* recovery acts on the record, not on its own conclusion */
#define GUARD_ABORT_IN_RECORD       9  /* after a lost response the coordinator aborts in the record */
#define GUARD_RECORD_MAY_BE_GONE    10 /* late on, a missing record does not prove an abort */
#define GUARD_RESOLVE_BEFORE_DELETE 11 /* records outlive the intents of a committed transaction */
#define GUARD_KEEP_ABORTED_RECORD   12 /* an aborted record without a part outlives the deadline */
#define GUARD_KEEP_PART_RECORD      13 /* a part's record stays while the primary can be undecided */
#define GUARD_PREPARE_FIRST         14 /* a separate commit point is sent after all intents exist */
#define GUARD_TIMESTAMP_AFTER_PARTS 15 /* the timestamp of an op.CommitRecord is allocated after the intents */
#define GUARD_RECORD_EXPIRY         16 /* what was read must not expire by that timestamp */
#define GUARD_COMMIT_IF_PENDING     17 /* an op.CommitRecord commits only a pending record */
#define GUARD_MULTI_AFTER_ABORT     18 /* an op.CommitMulti is refused if it finds a record */
#define GUARD_MULTI_AFTER_DEADLINE  19 /* an op.CommitMulti is refused after the deadline */
#define GUARD_MULTI_EXPIRY          20 /* or if what the other parts have read has expired */
#define GUARD_BAR_MISSING_RECORD    21 /* a push that finds no record writes an aborted one */

#include "guards.h"

#define DEADLINE  40
#define GRACE_END 80 /* records count as abandoned after this timestamp */
#define NEVER     255

/* The states of a record. BARRED is an aborted record that was written in place of a missing one. */
mtype = { NONE, PENDING, STAGING, PREPARED, COMMITTED, ABORTED, BARRED, UNCERTAIN };

/* The commit points: all parts at once, an op.CommitMulti, or an op.CommitRecord. */
mtype = { PARALLEL, MULTI, RECORD };

mtype point;
byte clock;  /* the last timestamp that the oracle has allocated; a read uses it as its own */
byte expiry; /* when a key that the transaction has read expires */

mtype record[2] = NONE;
byte proposed[2];   /* the commit timestamp that a part proposes, once it is prepared */
byte decidedAt;     /* the commit timestamp in the primary's record */
bool intent[2];     /* its prewrite timestamp is proposed - 1 */
byte version[2];    /* the timestamp of the transaction's version, or 0 */
byte maxRead[2];
mtype response[2] = NONE;
mtype pointResponse = NONE; /* to an op.CommitMulti or op.CommitRecord */

mtype told = NONE; /* the client's reply */
byte snapshot;     /* the reader's timestamp */
bool saw[2];
bool readerDone;

#define COMMIT_TS  (ON(GUARD_HIGHEST_TIMESTAMP) -> MAX(proposed[0], proposed[1]) : proposed[0])
#define UNEXPIRED  (COMMIT_TS < expiry || !ON(GUARD_EXPIRY))

inline raise(p, ts) { maxRead[p] = MAX(maxRead[p], ts) }

/* op.Resolve */
inline resolve(p, outcome, ts) {
	atomic {
		version[p] = (intent[p] && outcome == COMMITTED -> ts : version[p]);
		intent[p] = false
	}
}

/* op.DecideTxn. It returns the state of the record in outcome and ts. */
inline decide(outcome, ts) {
	atomic {
		if
		:: record[0] == STAGING -> record[0] = outcome; decidedAt = ts
		:: else
		fi;
		outcome = record[0];
		ts = decidedAt
	}
}

/* op.PushTxn */
inline push(abort, outcome, ts) {
	atomic {
		if
		:: record[0] == NONE && ON(GUARD_BAR_MISSING_RECORD) -> record[0] = BARRED
		:: record[0] == STAGING && abort -> record[0] = ABORTED
		:: record[0] == PENDING && (abort || clock > DEADLINE) -> record[0] = ABORTED
		:: else
		fi;
		outcome = (record[0] == NONE -> BARRED : record[0]);
		ts = decidedAt
	}
}

/* recover leaves outcome at STAGING, PENDING or NONE if the caller must try again. */
inline recover(outcome, ts) {
	push(false, outcome, ts);
	if
	:: outcome == STAGING ->
		ts = clock;
		atomic {
			if
			:: ON(GUARD_READ_AT_TIMESTAMP) -> raise(1, ts)
			:: else
			fi;
			if
			:: record[1] == PREPARED -> outcome = (UNEXPIRED -> COMMITTED : ABORTED)
			:: record[1] == NONE && (ts > DEADLINE || !ON(GUARD_AWAIT_DEADLINE)) -> outcome = ABORTED
			:: else
			fi;
			ts = (outcome == COMMITTED -> COMMIT_TS : 0)
		};
		if
		:: outcome != STAGING && ON(GUARD_RECORD_DECISION) -> decide(outcome, ts)
		:: else
		fi
	:: else
	fi
}

#define FINAL(outcome) (outcome == COMMITTED || outcome == ABORTED || outcome == BARRED)

#define WRITES_RECORD(p) (point == PARALLEL || p == 0)

/* Part is an op.Prepare or op.Prewrite. */
proctype Part(bit p) {
	byte ts;
again:
	atomic { clock = clock + 2; ts = clock };
	atomic {
		if
		:: ts - 1 <= maxRead[p] && ON(GUARD_WRITE_ABOVE_READS) -> ts = 0; goto again
		:: else
		fi;
		if
		:: WRITES_RECORD(p) && ts > DEADLINE && ON(GUARD_REFUSE_AFTER_DEADLINE) -> response[p] = ABORTED
		:: WRITES_RECORD(p) && record[p] != NONE && ON(GUARD_REFUSE_AFTER_ABORT) -> response[p] = ABORTED
		:: else ->
			if
			:: response[p] = ABORTED /* a conflict, or a condition that fails */
			:: proposed[p] = ts;
				if
				:: point == PARALLEL -> record[p] = (p == 0 -> STAGING : PREPARED)
				:: point == RECORD && p == 0 -> record[p] = PENDING
				:: else
				fi;
				intent[p] = true;
				response[p] = PREPARED
			fi
		fi;
		ts = 0
	}
}

/* CommitMulti is the primary's part, which writes a version and the committed record. */
proctype CommitMulti() {
	byte ts;
again:
	atomic { clock = clock + 2; ts = clock };
	atomic {
		if
		:: ts <= maxRead[0] && ON(GUARD_WRITE_ABOVE_READS) -> ts = 0; goto again
		:: else
		fi;
		if
		:: record[0] != NONE && ON(GUARD_MULTI_AFTER_ABORT) -> pointResponse = ABORTED
		:: ts > DEADLINE && ON(GUARD_MULTI_AFTER_DEADLINE) -> pointResponse = ABORTED
		:: ts >= expiry && ON(GUARD_MULTI_EXPIRY) -> pointResponse = ABORTED
		:: else ->
			if
			:: pointResponse = ABORTED /* a conflict, or a condition that fails */
			:: record[0] = COMMITTED; decidedAt = ts; version[0] = ts; pointResponse = COMMITTED
			fi
		fi;
		ts = 0
	}
}

proctype CommitRecord(byte ts) {
	atomic {
		if
		:: clock <= DEADLINE && (record[0] == PENDING || !ON(GUARD_COMMIT_IF_PENDING)) ->
			record[0] = COMMITTED; decidedAt = ts; pointResponse = COMMITTED
		:: else -> pointResponse = ABORTED
		fi;
		ts = 0
	}
}

#define ALL_PREPARED (response[1] == PREPARED && (point == MULTI || response[0] == PREPARED))

proctype Coordinator() {
	mtype outcome = NONE;
	byte ts;
	bool decided, resolved0, resolved1, deleted0, deleted1;
	if
	:: point == PARALLEL
	:: point != PARALLEL -> goto stop
	:: atomic { point != PARALLEL; outcome = ABORTED }; /* a part was refused, or its response is lost or late */
		goto reply
	:: atomic { point == MULTI && (ALL_PREPARED || !ON(GUARD_PREPARE_FIRST)); run CommitMulti() }
	:: atomic {
			point == RECORD && (ALL_PREPARED || !ON(GUARD_TIMESTAMP_AFTER_PARTS));
			clock = clock + 2;
			ts = clock
		};
end:	atomic {
			ALL_PREPARED;
			if
			:: ts >= expiry && ON(GUARD_RECORD_EXPIRY) -> outcome = ABORTED; ts = 0; goto reply
			:: else -> run CommitRecord(ts); ts = 0
			fi
		}
	fi;
	/* The commit point has been sent. */
	if
	:: goto stop
	:: atomic {
			point == PARALLEL && ALL_PREPARED;
			outcome = (UNEXPIRED -> COMMITTED : ABORTED);
			ts = COMMIT_TS
		}
	:: atomic { point == PARALLEL && (response[0] == ABORTED || response[1] == ABORTED); outcome = ABORTED }
	:: atomic { pointResponse != NONE; outcome = pointResponse; ts = decidedAt }
	:: !ON(GUARD_ABORT_IN_RECORD) -> outcome = ABORTED
	:: ON(GUARD_ABORT_IN_RECORD) -> /* a response is lost or late */
		push(true, outcome, ts);
		if
		:: atomic {
				outcome == BARRED && (point == RECORD || clock > GRACE_END) && ON(GUARD_RECORD_MAY_BE_GONE);
				told = UNCERTAIN
			};
			goto stop
		:: else
		fi
	fi;
reply:
	atomic {
		told = (outcome == COMMITTED -> COMMITTED : ABORTED);
		assert(told == ABORTED || ts <= clock); /* whatever starts later is ordered after the commit */
		decided = outcome != COMMITTED || point != PARALLEL;
		deleted0 = outcome == BARRED || point == MULTI && outcome != COMMITTED;
		deleted1 = point != PARALLEL
	};
	if
	:: point == RECORD && outcome == ABORTED -> if :: goto stop :: push(true, outcome, ts) fi
	:: else
	fi;
#define MAY_DELETE (resolved0 && resolved1 || !ON(GUARD_RESOLVE_BEFORE_DELETE))
	do
	:: break /* a crash, or the end */
	:: atomic { !decided; decided = true; if :: record[0] == STAGING -> record[0] = COMMITTED; decidedAt = ts :: else fi }
	:: atomic { !resolved0; resolved0 = true; resolve(0, outcome, ts) }
	:: atomic { !resolved1; resolved1 = true; resolve(1, outcome, ts) }
	:: atomic { !deleted0 && MAY_DELETE; deleted0 = true; record[0] = NONE }
	:: atomic { !deleted1 && MAY_DELETE; deleted1 = true; record[1] = NONE }
	od;
stop:
	atomic { outcome = NONE; ts = 0; decided = false; resolved0 = false; resolved1 = false; deleted0 = false; deleted1 = false }
}

/* Resolver is an operation that has met an intent. It may take arbitrarily long. */
proctype Resolver() {
	mtype outcome = NONE;
	byte ts;
	bit p;
end:
	if
	:: atomic { intent[0]; p = 0 }
	:: atomic { intent[1]; p = 1 }
	fi;
	recover(outcome, ts);
	atomic {
		if
		:: FINAL(outcome) -> resolve(p, outcome, ts)
		:: else
		fi;
		outcome = NONE; ts = 0; p = 0
	}
}

/* Sweeper finishes one abandoned record. */
proctype Sweeper() {
	mtype outcome = NONE;
	byte ts;
end:
	if
	:: atomic {
			record[0] == BARRED && (clock > GRACE_END || !ON(GUARD_KEEP_ABORTED_RECORD));
			raise(0, clock); /* timestamps ascend along the log */
			record[0] = NONE
		}
	:: atomic {
			record[1] == PREPARED && clock > GRACE_END && (record[0] != STAGING || !ON(GUARD_KEEP_PART_RECORD));
			raise(0, clock)
		};
		record[1] = NONE
	:: record[0] != NONE && record[0] != BARRED && clock > GRACE_END ->
		recover(outcome, ts);
		if
		:: FINAL(outcome) ->
			resolve(0, outcome, ts);
			resolve(1, outcome, ts);
			atomic { outcome = NONE; ts = 0; record[0] = NONE; record[1] = NONE }
		:: else
		fi
	fi
}

inline read(p) {
	atomic {
		!intent[p] || proposed[p] - 1 >= snapshot;
		raise(p, snapshot);
		saw[p] = version[p] != 0 && version[p] <= snapshot
	}
}

proctype Reader() {
	snapshot = clock;
	read(0);
	atomic { read(1); readerDone = true }
}

proctype Time(bool pastGrace) {
	clock = DEADLINE + 1;
	clock = (pastGrace -> GRACE_END + 1 : clock)
}

/* Verdict recovers what is left, which must take one attempt, and checks the history. */
proctype Verdict() {
	mtype outcome = NONE;
	byte ts;
	atomic {
		timeout;
		recover(outcome, ts);
		assert(FINAL(outcome));
		resolve(0, outcome, ts);
		resolve(1, outcome, ts)
	};
	atomic {
		readerDone;
		assert(version[0] == version[1]);                  /* atomicity */
		assert(told != COMMITTED || version[0] != 0);      /* durability */
		assert(told != ABORTED || version[0] == 0);        /* "nothing was changed" */
		assert(version[0] < expiry);                       /* the reads hold at the commit timestamp */
		assert(saw[0] == saw[1]);                          /* the snapshot is whole */
		assert(saw[0] == (version[0] != 0 && version[0] <= snapshot)) /* and repeatable */
	}
}

/*
 * To keep the search short, the reader and the sweeper run in separate scenarios, and the search for a
 * violation without one of the last guards skips the parallel commit.
 */
init {
	atomic {
		chooseGuard();
		if
		:: without < GUARD_PREPARE_FIRST -> point = PARALLEL; run Part(0)
		:: point = RECORD; run Part(0)
		:: point = MULTI
		fi;
		run Verdict();
		run Part(1);
		run Coordinator();
		run Resolver();
		if
		:: expiry = (point == MULTI -> 4 : 5); run Time(false); readerDone = true
		:: expiry = NEVER; run Time(false); run Reader()
		:: expiry = NEVER; run Time(true); run Sweeper(); readerDone = true
		fi
	}
}
