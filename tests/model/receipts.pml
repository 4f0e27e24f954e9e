/*
 * A model of the receipts of txn/coord/receipt.go.
 *
 * A sender sends two messages from one slot, so both use one record. A message can be lost, and can arrive
 * at any time; the first can arrive twice at its node. A response can be lost, and the sender then cancels
 * the message. The cancellation can outlast the sender's wait. The record expires, and is then gone.
 *
 * Messages and cancellations are transactions. The other models show that these are serializable, so here
 * each is a read and then a commit that validates it. The model leaves out receiptMargin, which only avoids
 * commits that would fail.
 */

#define GUARD_WRITE_RECEIPT        1  /* the commit of a message writes its receipt */
#define GUARD_CHECK_RECEIPT        2  /* a message does not run if the record has its number */
#define GUARD_LATER_NUMBER_BARS    3  /* or a later one */
#define GUARD_REFUSE_COPIES        4  /* a node runs no copy of a message (Shipper.repeated) */
#define GUARD_CANCEL_WRITES        5  /* a cancellation that finds no receipt writes the record */
#define GUARD_COMPARE_NUMBER       6  /* the replies of another message are not this one's */
#define GUARD_VALIDATE             7  /* both transactions validate their read of the record */
#define GUARD_MESSAGE_DEADLINE     8  /* a message does not commit once its receipt would have expired */
#define GUARD_CANCEL_DEADLINE      9  /* nor does its cancellation */
#define GUARD_KEEP_LATER_EXPIRY    10 /* overwriting the record does not shorten its life */
#define GUARD_HOLD_SLOT            11 /* the sender does not reuse the slot while it waits for a cancellation */
#define GUARD_CANCEL               12 /* the sender cancels a message whose response is missing */

#include "guards.h"

mtype = { NONE, DONE, DECLINED, UNCERTAIN };

byte time;
byte until[3]; /* by the number of the message; the sender's estimate of the time can go back */

/* The record. Its number is 0 if it is absent. */
byte number, expireAt;
bool hasReplies;

bool arrived[3];
byte ran[3];               /* how often each message has taken effect */
mtype response[3] = NONE;  /* the first response to each message */
mtype cancelled[3] = NONE; /* the result of each cancellation */
mtype told[3] = NONE;      /* what the sender has concluded; after DECLINED it runs the jobs elsewhere */

#define BARRED(n) (number == n && ON(GUARD_CHECK_RECEIPT) || number > n && ON(GUARD_LATER_NUMBER_BARS))
#define UNCHANGED (seen == number && seenReplies == hasReplies || !ON(GUARD_VALIDATE))

inline write(n, replies) {
	expireAt = (ON(GUARD_KEEP_LATER_EXPIRY) -> MAX(expireAt, until[n]) : until[n]);
	number = n;
	hasReplies = replies
}

inline respond(n, result) {
	response[n] = (response[n] == NONE -> result : response[n])
}

/* Message is sharing.runMessage and its commit. */
proctype Message(byte n) {
	byte seen;
	bool seenReplies;
	atomic {
		if
		:: goto done /* lost, or the leader has failed */
		:: arrived[n] && ON(GUARD_REFUSE_COPIES) -> respond(n, UNCERTAIN); goto done
		:: !arrived[n] || !ON(GUARD_REFUSE_COPIES) -> arrived[n] = true
		fi
	};
	atomic {
		if
		:: respond(n, DECLINED); goto done /* the commit has failed */
		:: BARRED(n) -> respond(n, UNCERTAIN); goto done
		:: !BARRED(n) -> seen = number; seenReplies = hasReplies
		fi
	};
	atomic {
		if
		:: UNCHANGED && (time < until[n] || !ON(GUARD_MESSAGE_DEADLINE)) ->
			ran[n]++;
			if
			:: ON(GUARD_WRITE_RECEIPT) -> write(n, true)
			:: else
			fi;
			respond(n, DONE)
		:: else
		fi;
		seen = 0; seenReplies = false
	};
done:
	skip
}

/* Cancel is Coordinator.cancelReceipt. */
proctype Cancel(byte n) {
	byte seen;
	bool seenReplies;
	atomic {
		if
		:: number == n || number != 0 && !ON(GUARD_COMPARE_NUMBER) -> cancelled[n] = (hasReplies -> DONE : DECLINED); goto done
		:: number > n && ON(GUARD_COMPARE_NUMBER) -> cancelled[n] = DECLINED; goto done
		:: else -> seen = number; seenReplies = hasReplies
		fi
	};
	atomic {
		if
		:: UNCHANGED && (time < until[n] || !ON(GUARD_CANCEL_DEADLINE)) ->
			if
			:: ON(GUARD_CANCEL_WRITES) -> write(n, false)
			:: else
			fi;
			cancelled[n] = DECLINED
		:: else
		fi;
		seen = 0; seenReplies = false
	};
done:
	skip
}

bool slotFree = true;

proctype Sender(byte n) {
	atomic {
		slotFree = false;
		run Message(n);
		if
		:: n == 1 -> run Message(n)
		:: else
		fi
	};
	if
	:: atomic { response[n] == DONE; told[n] = DONE }
	:: atomic { response[n] == DECLINED || !ON(GUARD_CANCEL); told[n] = DECLINED }
	:: atomic { run Cancel(n); slotFree = !ON(GUARD_HOLD_SLOT) };
		told[n] = (cancelled[n] == NONE -> UNCERTAIN : cancelled[n])
	fi;
	slotFree = true
}

proctype Time() {
	do
	:: atomic {
			time < 2;
			time++;
			if
			:: expireAt <= time -> number = 0; expireAt = 0; hasReplies = false
			:: else
			fi
		}
	:: else -> break
	od
}

#define HOLDS(n) (ran[n] <= 1 && (told[n] != DONE || ran[n] == 1) && (told[n] != DECLINED || ran[n] == 0))

init {
	atomic {
		chooseGuard();
		if
		:: until[1] = 1; until[2] = 2
		:: until[1] = 2; until[2] = 1
		fi;
		slotFree = false;
		run Time();
		run Sender(1)
	};
	atomic { slotFree; run Sender(2) };
	timeout;
	assert(HOLDS(1));
	assert(HOLDS(2))
}
