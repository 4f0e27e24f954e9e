/*
 * A model of how a transaction protects its reads: txn/commit/prewrite.go and txn/coord/prefetch.go.
 *
 * The transaction reads two keys in two partitions, from a snapshot or before it has one. It then replies
 * without a write, or writes key 0. A parallel commit puts a read intent on key 1, and a two-phase commit
 * validates that key. Each key has one other writer, which uses a single log entry or an intent.
 *
 * Everything that the transaction has read must hold at its timestamp. commit.pml shows that a commit is
 * atomic, so this model has no records and no failures.
 */

#define GUARD_NEWER_VERSION        1 /* a version newer than the snapshot fails a prewrite */
#define GUARD_ONE_INTENT           2 /* so does the intent of another transaction */
#define GUARD_VALIDATE             3 /* a two-phase commit validates its reads at the commit timestamp */
#define GUARD_VALIDATION_IS_A_READ 4 /* which keeps later writes above that timestamp */
#define GUARD_VALIDATION_INTENTS   5 /* and fails on an intent that may commit below it */
#define GUARD_READ_INTENT          6 /* a parallel commit leaves an intent on a key that it has only read */
#define GUARD_RESOLUTION_IN_ORDER  7 /* writes that follow its resolution are above the commit timestamp */
#define GUARD_COMPARE_UNVALIDATED  8 /* a commit compares the version of every unvalidated read */
#define GUARD_TAKE_SNAPSHOT        9 /* so does a transaction that replies without a commit */
#define GUARD_SNAPSHOT_IS_A_READ   10 /* with a read at a fresh timestamp */

#include "guards.h"

byte clock;
byte highest[2];   /* an entry needs a timestamp above the reads and the entries of its partition */
byte version[2]; /* the timestamp of the other writer's version, or 0 */
byte foreign[2]; /* the timestamp of the other writer's intent, or 0 */
bool own[2];     /* the transaction's intents */

byte seen[2];    /* the versions that the transaction has read */
byte serialAt;   /* its timestamp, once it has replied with a result */

inline allocate(ts) { atomic { clock++; ts = clock } }
inline raise(k, ts) { highest[k] = MAX(highest[k], ts) }

#define VISIBLE(k, ts) (version[k] <= ts -> version[k] : 0)
#define BLOCKED(k, ts) (foreign[k] != 0 && foreign[k] < ts)

proctype Writer(bit k) {
	byte ts;
again:
	allocate(ts);
	atomic {
		!own[k];
		if
		:: ts <= highest[k] -> ts = 0; goto again
		:: else -> highest[k] = ts
		fi;
		if
		:: version[k] = ts; goto done
		:: foreign[k] = ts
		fi
	};
	allocate(ts);
	atomic { version[k] = ts; foreign[k] = 0 };
done:
	ts = 0
}

/* An unvalidated read returns the current version and leaves no trace. */
inline read(k) {
	if
	:: atomic { unvalidated; seen[k] = version[k] }
	:: atomic { !unvalidated && !BLOCKED(k, snap); raise(k, snap); seen[k] = VISIBLE(k, snap) }
	fi
}

#define COMPARES (unvalidated && ON(GUARD_COMPARE_UNVALIDATED))

/* Prewrite is an op.Prewrite. It proposes its own timestamp, or 0 after a conflict. */
byte proposed[2];
bool responded[2];

proctype Prewrite(bit k; byte snap; bool compare, leaveIntent) {
	byte ts;
again:
	allocate(ts);
	atomic {
		if
		:: ts <= highest[k] -> ts = 0; goto again
		:: else -> highest[k] = ts
		fi;
		if
		:: version[k] > snap && ON(GUARD_NEWER_VERSION)
		:: foreign[k] != 0 && ON(GUARD_ONE_INTENT)
		:: compare && version[k] != seen[k]
		:: else -> own[k] = leaveIntent; proposed[k] = ts
		fi;
		responded[k] = true;
		ts = 0
	}
}

/* op.ValidateReads */
inline validate(k) {
	atomic {
		if
		:: ON(GUARD_VALIDATION_IS_A_READ) -> raise(k, at)
		:: else
		fi;
		ok = ok && version[k] == seen[k] && !(BLOCKED(k, at) && ON(GUARD_VALIDATION_INTENTS))
	}
}

/* One read of tx.takeSnapshot */
inline reread(k) {
	atomic {
		!BLOCKED(k, at);
		if
		:: ON(GUARD_SNAPSHOT_IS_A_READ) -> raise(k, at)
		:: else
		fi;
		ok = ok && VISIBLE(k, at) == seen[k]
	}
}

/* op.Resolve */
inline resolve(k) {
	atomic {
		if
		:: own[k] && ON(GUARD_RESOLUTION_IN_ORDER) -> raise(k, at)
		:: else
		fi;
		own[k] = false
	}
}

proctype Transaction(bool unvalidated) {
	byte snap, at;
	bool ok = true;
	/* Unvalidated reads do not wait for the ID. */
	if
	:: allocate(snap); read(0)
	:: unvalidated -> read(0); allocate(snap)
	fi;
	read(1);
	snap = MAX(snap, MAX(seen[0], seen[1]));
	if
	:: atomic { !unvalidated || !ON(GUARD_TAKE_SNAPSHOT); at = snap }
	:: unvalidated && ON(GUARD_TAKE_SNAPSHOT) -> allocate(at); reread(0); reread(1)
	:: atomic { /* a parallel commit */
			run Prewrite(0, snap, COMPARES, true);
			run Prewrite(1, snap, unvalidated, ON(GUARD_READ_INTENT))
		};
		atomic {
			responded[0] && responded[1];
			ok = proposed[0] != 0 && proposed[1] != 0;
			at = MAX(proposed[0], proposed[1])
		}
	:: run Prewrite(0, snap, false, true); /* a two-phase commit */
		atomic { responded[0]; ok = proposed[0] != 0 };
		allocate(at);
		if
		:: COMPARES -> validate(0)
		:: else
		fi;
		if
		:: ON(GUARD_VALIDATE) -> validate(1)
		:: else
		fi
	fi;
	atomic { serialAt = (ok -> at : 0); snap = 0 };
	resolve(0);
	resolve(1)
}

init {
	atomic {
		chooseGuard();
		run Writer(0);
		run Writer(1);
		if
		:: run Transaction(false)
		:: run Transaction(true)
		fi
	};
	timeout;
	assert(serialAt == 0 || seen[0] == VISIBLE(0, serialAt)); /* no lost update */
	assert(serialAt == 0 || seen[1] == VISIBLE(1, serialAt))  /* no write skew */
}
