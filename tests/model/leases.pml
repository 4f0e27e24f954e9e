/*
 * A model of a lock on a lease, while the lease is renewed, expires and is adopted. See docs/internals/locks.md.
 *
 * The first holder renews the lease once and releases the lock. Its messages can arrive at any time. A successor
 * adopts the lease. The leader proposes the end of the lease whenever it likes, behind a backlog of other writes.
 *
 * A FAULT selects the clients of release 1.4.0, and checks only the property that they violate.
 */

#define GUARD_RELEASE_NAMES_HOLDER 1 /* a release on a lease names the holder */
#define GUARD_CHECK_IN_LOG         2 /* and the log checks that together with the release */
#define GUARD_RENEW_NAMES_HOLDER   3 /* a renewal names the holder too */
#define GUARD_SEAL_NAMES_RENEWAL   4 /* the end of a lease names its last renewal */
#define GUARD_RENEWAL_IS_URGENT    5 /* a renewal overtakes the backlog */
#define GUARD_CHECK_APART          6 /* the check of a hold does not share the batch of a renewal */

#define FAULT_ADOPTED_LOCK_FREED 101 /* the previous holder frees the successor's lock */
#define FAULT_PRIORITY_LOST      102 /* a renewal waits behind the backlog */

#include "guards.h"

#define IN(fault) (without == fault)

mtype = { BULK, SEAL, RENEW, RELEASE, ADOPT };

/* The replicated state. */
byte holder;  /* 0 until the lease is adopted, and 1 afterwards */
byte renewed; /* counts the renewals */
bool sealed;
bool held = true;

/* The leader's queues. An operation carries the holder or the renewal that it names. */
#define ANY 255
chan urgent = [3] of { mtype, byte };
chan ordinary = [5] of { mtype, byte };

bool adoptedHeld; /* the lock was held when the lease was adopted */
bool renewing;    /* a renewal is queued */
byte passed;      /* the ordinary writes that were applied meanwhile */

inline apply() {
	if
	:: kind == BULK -> passed = (renewing -> passed + 1 : passed)
	:: kind == SEAL && (named == renewed || !ON(GUARD_SEAL_NAMES_RENEWAL)) ->
		assert(named == renewed); /* a lease does not end before its time */
		sealed = true;
		held = false
	:: kind == RENEW ->
		renewing = false;
		assert(passed == 0 || IN(FAULT_ADOPTED_LOCK_FREED)); /* a renewal waits for no backlog */
		if
		:: !sealed && (named == holder || named == ANY) ->
			assert(holder == 0); /* the previous holder learns of its loss */
			renewed++
		:: else
		fi
	:: kind == RELEASE && (named == holder || named == ANY) -> held = false
	:: kind == ADOPT && !sealed -> holder = 1; renewed++; adoptedHeld = held
	:: else
	fi;
	assert(!adoptedHeld || held || sealed || IN(FAULT_PRIORITY_LOST)) /* an adopted lease keeps its lock */
}

proctype Log() {
	mtype kind;
	byte named;
end:
	do
	:: atomic { urgent ? kind, named; apply() }
	:: atomic { len(urgent) == 0 && len(ordinary) > 0; ordinary ? kind, named; apply() }
	od
}

proctype Renew() {
	byte named = (ON(GUARD_RENEW_NAMES_HOLDER) -> 0 : ANY);
	atomic {
		renewing = true;
		if
		:: ON(GUARD_RENEWAL_IS_URGENT) && ON(GUARD_CHECK_APART) && !IN(FAULT_PRIORITY_LOST) -> urgent ! RENEW, named
		:: else -> ordinary ! RENEW, named
		fi
	}
}

proctype Release() {
	if
	:: !ON(GUARD_RELEASE_NAMES_HOLDER) || IN(FAULT_ADOPTED_LOCK_FREED) -> urgent ! RELEASE, ANY
	:: !ON(GUARD_CHECK_IN_LOG) && holder == 0 -> urgent ! RELEASE, ANY
	:: else -> urgent ! RELEASE, 0
	fi
}

proctype Adopt() { urgent ! ADOPT, 0 }

proctype Expire() { ordinary ! SEAL, renewed }

proctype Load() { ordinary ! BULK, 0; ordinary ! BULK, 0 }

init {
	atomic { chooseGuard(); run Log(); run Renew(); run Release(); run Adopt(); run Expire(); run Load() }
}
