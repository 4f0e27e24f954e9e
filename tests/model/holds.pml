/*
 * A model of the condition IFHELD in a two-phase commit: txn/coord/precondition.go and txn/commit/validate.go.
 *
 * A token holds a lock. The holder extends the hold at any time. The hold may also end, with a single log entry or
 * with an intent. A token never returns, so a hold that exists after the commit timestamp has existed at it.
 *
 * The transaction must commit only before the end of the hold, and must commit if the hold does not end.
 */

#define GUARD_CHECK           1 /* the commit checks the hold in the log of the lock's partition */
#define GUARD_TIMESTAMP_FIRST 2 /* after it has allocated the commit timestamp */
#define GUARD_ENTRIES_ASCEND  3 /* later entries have higher timestamps than the check */
#define GUARD_AWAIT_INTENT    4 /* the check waits for an intent on the lock, which may commit below it */
#define FAULT_COMPARE_VERSION 5 /* the check compares the version of the lock */

#include "guards.h"

byte clock;
byte highest;   /* the timestamp of the last entry of the lock's partition */
byte version;   /* of the lock */
bool intent;    /* on the lock */
byte ended;     /* the timestamp at which the hold has ended, or 0 */
byte committed; /* the commit timestamp, or 0 */

inline allocate(ts) { atomic { clock++; ts = clock } }

#define IN_ORDER(ts) (ts > highest || !ON(GUARD_ENTRIES_ASCEND))

/* Change extends or ends the hold. */
proctype Change(bool ends) {
	byte ts;
again:
	allocate(ts);
	atomic {
		!intent;
		if
		:: IN_ORDER(ts) -> highest = MAX(highest, ts)
		:: else -> goto again
		fi;
		if
		:: version = ts; ended = (ends -> ts : ended); goto done
		:: intent = true
		fi
	};
	allocate(ts);
	atomic { version = ts; ended = (ends -> ts : ended); intent = false };
done:
	ts = 0
}

proctype Transaction() {
	byte at, ts;
	bool held;
	allocate(at);
again:
	allocate(ts);
	atomic { /* op.LockHeld */
		!intent || !ON(GUARD_AWAIT_INTENT);
		if
		:: IN_ORDER(ts) -> highest = MAX(highest, ts)
		:: else -> goto again
		fi;
		held = (without == FAULT_COMPARE_VERSION -> version == 0 : ended == 0)
	};
	if
	:: !ON(GUARD_TIMESTAMP_FIRST) -> allocate(at)
	:: else
	fi;
	committed = (held || !ON(GUARD_CHECK) -> at : 0)
}

init {
	atomic {
		chooseGuard();
		run Transaction();
		run Change(false);
		if
		:: run Change(true)
		:: run Change(false)
		fi
	};
	timeout;
	assert(ended == 0 || committed < ended); /* the write is fenced */
	assert(ended != 0 || committed != 0)     /* an extension is no conflict */
}
