/*
 * A model of the commit of an interactive transaction in one log entry (Driver.Entry), and of its fallback to intents.
 *
 * The transaction has read a key, and increments it. Its entry can arrive twice, at any time after it was sent, and the
 * coordinator can lose the response. Another writer increments the key. The partition may split between the read and
 * the commit, which separates the key from the record. TXNSTATUS on another node may abort the transaction.
 * commit.pml verifies the commit with intents, so that is one step here.
 *
 * Each atomic block is one log entry or one read.
 */

#define GUARD_WATCH_THE_READS  1 /* the entry compares the version that the transaction has read */
#define GUARD_OWNS_THE_KEY     2 /* it is refused if another partition owns the key */
#define GUARD_NO_RECORD        3 /* or if it finds a record */
#define GUARD_REPEAT_REFUSAL   4 /* a copy of a request gets the result of the first */
#define GUARD_ABORT_IN_RECORD  5 /* after a lost response, the coordinator aborts in the record and does not fall back */

#include "guards.h"

mtype = { NONE, COMMITTED, ABORTED, REFUSED };

mtype record = NONE;
mtype result = NONE; /* of the first copy of the entry */
mtype told = NONE;   /* the reply to COMMIT */
mtype status = NONE; /* the reply to TXNSTATUS */
byte value, seen;    /* the value stands for its version too */
bool split, wrote;

inline push() {
	if
	:: record == NONE -> record = ABORTED
	:: else
	fi
}

proctype Entry() {
	atomic {
		if
		:: result != NONE && ON(GUARD_REPEAT_REFUSAL)
		:: else ->
			if
			:: value != seen && ON(GUARD_WATCH_THE_READS) -> result = REFUSED
			:: split && ON(GUARD_OWNS_THE_KEY) -> result = REFUSED
			:: record != NONE && ON(GUARD_NO_RECORD) -> result = REFUSED
			:: else ->
				if
				:: result = REFUSED /* an intent or a pessimistic lock, which may soon be gone */
				:: record = COMMITTED;
					result = COMMITTED;
					value = (split -> value : seen + 1) /* a partition cannot write the key of another */
				fi
			fi
		fi
	}
}

/* fallBack is the commit with intents, whose prewrite is refused if it finds a record. */
inline fallBack() {
	atomic {
		if
		:: record == NONE && value == seen -> record = COMMITTED; value++; told = COMMITTED
		:: else -> told = ABORTED
		fi
	}
}

proctype Coordinator() {
	seen = value;
	atomic { run Entry(); run Entry() };
	if
	:: result == COMMITTED -> told = COMMITTED
	:: result == REFUSED -> fallBack()
	:: ON(GUARD_ABORT_IN_RECORD) -> atomic { push(); told = record }
	:: !ON(GUARD_ABORT_IN_RECORD) -> fallBack()
	fi
}

proctype Writer() { atomic { value++; wrote = true } }

proctype Split() { split = true }

proctype Status() { atomic { push(); status = record } }

proctype Verdict() {
	timeout;
	assert(told == status);                         /* both replies are final */
	assert(value == wrote + (told == COMMITTED)) /* and true, and no increment is lost */
}

init {
	atomic { chooseGuard(); run Verdict(); run Coordinator(); run Writer(); run Split(); run Status() }
}
