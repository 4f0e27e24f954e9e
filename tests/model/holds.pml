/*
 * A model of the condition IFHELD in a two-phase commit: txn/coord/precondition.go, txn/commit/validate.go and
 * locks/held.go.
 *
 * A token holds a lock. The holder extends the hold at any time. The hold may also end, with a single log entry or
 * with an intent. A token never returns, so a hold that exists after the commit timestamp has existed at it.
 *
 * The fenced transaction has an intent on a key during its check. A transaction that has an intent on the lock may
 * wait for that key, as a direct commit with latches does. The model has no deadline that would end a cycle.
 *
 * The fenced transaction must commit only before the end of the hold, and must commit if nothing tries to end the hold.
 */

#define GUARD_CHECK           1 /* the commit checks the hold in the log of the lock's partition */
#define GUARD_TIMESTAMP_FIRST 2 /* after it has allocated the commit timestamp */
#define GUARD_ENTRIES_ASCEND  3 /* later entries have higher timestamps than the check */
#define GUARD_INTENT_HOLDS    4 /* an intent on the lock must contain the token too, because it may commit below the check */
#define FAULT_COMPARE_VERSION 5 /* the check compares the version of the lock */
#define FAULT_AWAIT_INTENT    6 /* the check waits for an intent on the lock */
#define FAULT_REFUSE_INTENT   7 /* the check fails at any intent on the lock */

#include "guards.h"

#define NONE    0
#define EXTENDS 1
#define ENDS    2

byte clock;
byte highest;   /* the timestamp of the last entry of the lock's partition */
byte version;   /* of the lock */
byte intent;    /* on the lock: NONE, EXTENDS or ENDS */
bool keyIntent; /* of the fenced transaction */
byte ended;     /* the timestamp at which the hold has ended, or 0 */
byte committed; /* the commit timestamp, or 0 */

inline allocate(ts) { atomic { clock++; ts = clock } }

#define IN_ORDER(ts) (ts > highest || !ON(GUARD_ENTRIES_ASCEND))

/* Change extends or ends the hold. */
proctype Change(byte change) {
	byte ts;
again:
	allocate(ts);
	atomic {
		intent == NONE;
		if
		:: IN_ORDER(ts) -> highest = MAX(highest, ts)
		:: else -> goto again
		fi;
		if
		:: version = ts; ended = (change == ENDS -> ts : ended); goto done
		:: intent = change
		fi
	};
	if
	:: true -> !keyIntent /* Its other part writes the key. */
	:: true
	fi;
	allocate(ts);
	atomic {
		if
		:: version = ts; ended = (change == ENDS -> ts : ended)
		:: skip /* It aborts. */
		fi;
		intent = NONE
	};
done:
	ts = 0
}

proctype Transaction() {
	byte at, ts;
	bool held;
	keyIntent = true;
	allocate(at);
again:
	allocate(ts);
	atomic { /* op.LockHeld */
		intent == NONE || without != FAULT_AWAIT_INTENT;
		if
		:: IN_ORDER(ts) -> highest = MAX(highest, ts)
		:: else -> goto again
		fi;
		held = (without == FAULT_COMPARE_VERSION -> version == 0 : ended == 0);
		held = held && (intent != ENDS || !ON(GUARD_INTENT_HOLDS));
		held = held && (intent == NONE || without != FAULT_REFUSE_INTENT)
	};
	if
	:: !ON(GUARD_TIMESTAMP_FIRST) -> allocate(at)
	:: else
	fi;
	committed = (held || !ON(GUARD_CHECK) -> at : 0);
	keyIntent = false
}

init {
	byte second;
	atomic {
		chooseGuard();
		if
		:: second = EXTENDS
		:: second = ENDS
		fi;
		run Transaction();
		run Change(EXTENDS);
		run Change(second)
	};
	timeout;
	assert(!keyIntent && intent == NONE);    /* no deadlock */
	assert(ended == 0 || committed < ended); /* the write is fenced */
	assert(second == ENDS || committed != 0) /* an extension is no conflict */
}
