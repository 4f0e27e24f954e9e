/*
 * A model of the end of a lease in one log entry (op.LeaseEnd), beside a transaction that attaches a key to the lease.
 *
 * The transaction commits either in one entry or with intents. The leader lists the lease's names at any time before
 * the entry is applied, and may propose the entry twice. The partition may split at any time, which takes the key away.
 * If the entry only seals the lease, a transaction releases the names later.
 *
 * Each atomic block is one log entry or one read.
 */

#define GUARD_COMPARE_LIST      1 /* the entry releases only if the leader's list is complete */
#define GUARD_NO_INTENTS        2 /* and only if the partition has no intents */
#define GUARD_OWNS_NAMES        3 /* and only if it still owns all names */
#define GUARD_ENTRY_WATCHES     4 /* a commit in one entry compares the version of the lease */
#define GUARD_VALIDATE_THE_READ 5 /* a commit with intents validates its read of the lease after the prewrite */

#include "guards.h"

bool sealed, deleted; /* the lease */
bool intents;         /* on the attachment and the key */
bool attached;        /* the attachment is committed, and the counter has it */
bool key;             /* the key exists, and has the lease's ID */
bool split;           /* another partition owns the key */

#define ENDED (sealed || deleted)

proctype Attach() {
	if
	:: ENDED
	:: else ->
		if
		:: atomic {
				if
				:: !split && (!ENDED || !ON(GUARD_ENTRY_WATCHES)) -> attached = true; key = true
				:: else
				fi
			}
		:: intents = true;
			if
			:: ENDED && ON(GUARD_VALIDATE_THE_READ) -> intents = false
			:: else -> atomic { intents = false; attached = true; key = true }
			fi
		fi
	fi
}

proctype End() {
	bool listed;
	listed = attached;
	atomic {
		if
		:: ENDED
		:: !ENDED && (listed == attached || !ON(GUARD_COMPARE_LIST)) && (!intents || !ON(GUARD_NO_INTENTS)) &&
			!(listed && split && ON(GUARD_OWNS_NAMES)) ->
			deleted = true;
			attached = attached && !listed;
			key = key && !(listed && !split) /* a partition cannot delete the key of another */
		:: else -> sealed = true
		fi
	}
}

/* Finish is the transaction after a seal. Its read of the list waits for intents. */
proctype Finish() {
end:
	atomic { sealed && !intents; deleted = true; key = key && !attached; attached = false }
}

proctype Split() { split = true }

proctype Verdict() {
	timeout;
	assert(deleted);
	assert(!key && !attached) /* no name outlives its lease */
}

init {
	atomic { chooseGuard(); run Verdict(); run Attach(); run End(); run End(); run Finish(); run Split() }
}
