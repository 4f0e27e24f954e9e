/*
 * A model of the requests for a lock, from the client to the log. See docs/internals/locks.md.
 *
 * Another owner holds the lock at first, and releases it. A client requests the lock on a lease that never ends.
 * The client may give up: it closes its connection, and sends UNLOCK until that returns 0. Another process with
 * the same owner may send such an UNLOCK too, while the client keeps waiting.
 *
 * The node sees the close after any delay, and until then cannot tell these two cases apart. Giving up therefore works
 * only if the node has seen the close, or has replied, before the last UNLOCK. GUARD_UNLOCK_LAST is that condition. The
 * server does not enforce it, and without it a late close leaves a lasting hold.
 *
 * The client's node makes up to two calls, and can stop at any point. A call can be lost, can arrive at any time,
 * and can arrive twice unless the recipient drops the copy. A response can be lost. The leader may propose a queued
 * call at any time, which covers every order of the queue, every wake-up, and the options WAITED and KEEP. It may also
 * drop the call, as it does at the end of a slice. A new leader has no queue and may have lost proposals, and a split
 * can move the lock. Releases overtake other proposals.
 *
 * A FAULT selects the design of cluster version 5 and the conditions of one of its faults. In that design, calls have
 * no request ID, a node judges a lost call by a timer and by the lock's history, and UNLOCK raises no barrier.
 */

#define GUARD_RECORD_CALL       1 /* the log records the request ID of a call with its result */
#define GUARD_LATER_CALL_BARS   2 /* a call does not run after a later one of its slot */
#define GUARD_CANCEL_LOST       3 /* a node cancels a call whose response is missing */
#define GUARD_RUN_ONCE          4 /* a node runs no second copy of a call (rpc.Method.Once) */
#define GUARD_CANCEL_WRITES     5 /* a cancellation records the request ID */
#define GUARD_CANCEL_REPORTS    6 /* and returns the result of a call that has run */
#define GUARD_CANCEL_AT_ORIGIN  7 /* it goes to the partition of the call, even after a split */
#define GUARD_AWAIT_CANCEL      8 /* without its result, the reply is UNCERTAIN */
#define GUARD_RAISE_BARRIER     9 /* an UNLOCK that finds no hold raises the owner's barrier */
#define GUARD_REFUSE_OLD       10 /* the log refuses a call that is older than the lifetime of a barrier */
#define GUARD_STOP_IF_GONE     11 /* a node does not repeat a barred call once it has seen the close */
#define GUARD_REPEAT_IF_THERE  12 /* but it does for a client that still waits */
#define GUARD_UNLOCK_LAST      13 /* the client's last UNLOCK follows the reply, or the arrival of the close */

#define FAULT_LATE_WAIT        101 /* an answered wait runs again, although no message is duplicated */
#define FAULT_UNLOCK_OVERTAKES 102 /* an UNLOCK overtakes its owner's LOCK, although nothing fails */
#define FAULT_ABANDONED_WAIT   103 /* a wait that was given up is granted after its node has stopped */

#include "guards.h"

#define V5          (without > 100)
#define IN(fault)   (without == fault)
#define MAY_LOSE    (!V5 || IN(FAULT_LATE_WAIT))
#define MAY_STOP    (!V5 || IN(FAULT_ABANDONED_WAIT))
#define WAITS       (!IN(FAULT_UNLOCK_OVERTAKES))

/* The calls share a slot. Their numbers, from 1, are the sequence numbers of their request IDs. */
#define CALLS 2

mtype = { NONE, GRANTED, REFUSED, BARRED, DROPPED, UNCERTAIN, FAILED, CALL, CANCEL, FREE, OWNER, OTHER };

/* The replicated state. */
mtype holder = OTHER;
byte partition;  /* the one that owns the lock */
byte lastSeq[2]; /* the deduplication table of each partition */
mtype lastResult[2] = NONE;
byte clock;      /* the timestamp of the last barrier */
byte barrier;    /* 0 if there is none */
byte horizon;    /* barriers up to this timestamp have expired */

/* The messages. */
byte copies[CALLS + 1]; /* how often a call can still arrive */
byte target[CALLS + 1]; /* its partition */
byte since[CALLS + 1];
byte current;           /* the node's last call */
mtype response = NONE;  /* to that call or its cancellation */

/* The leader's memory. */
bool queued[CALLS + 1];
chan proposals = [2] of { mtype, byte };

/* What the client has seen, and what has happened. */
mtype reply = NONE;
byte effects;
bool received, gaveUp;
bool gone; /* the node has seen the close */

#define ANSWERED    (response != NONE && response != DROPPED)
#define ANY_QUEUED  (queued[1] || queued[2])
#define KNOWN(p, c) (lastSeq[p] == c || lastSeq[p] > c && ON(GUARD_LATER_CALL_BARS))

inline respond(c, result) {
	response = (c == current && !ANSWERED && reply == NONE -> result : response)
}

inline record(p, c, result) {
	lastSeq[p] = c;
	lastResult[p] = result
}

/* acquire is locks.CheckBarrier and locks.Acquire. */
inline acquire(c) {
	if
	:: since[c] < barrier || since[c] < horizon && ON(GUARD_REFUSE_OLD) -> result = BARRED
	:: else -> result = (holder == OTHER -> REFUSED : GRANTED)
	fi;
	if
	:: result == GRANTED ->
		assert(reply == NONE || reply == UNCERTAIN); /* no effect after the reply */
		effects++;
		assert(effects == 1 || V5);                  /* at most one effect */
		holder = OWNER
	:: else
	fi
}

inline applyCall(c) {
	if
	:: !V5 && KNOWN(target[c], c) -> result = lastResult[target[c]]
	:: else ->
		if
		:: target[c] == partition -> acquire(c)
		:: else -> result = REFUSED
		fi;
		if
		:: !V5 && ON(GUARD_RECORD_CALL) -> record(target[c], c, result)
		:: else
		fi
	fi;
	respond(c, result)
}

inline applyCancel(c) {
	at = (ON(GUARD_CANCEL_AT_ORIGIN) -> target[c] : partition);
	if
	:: KNOWN(at, c) -> result = (ON(GUARD_CANCEL_REPORTS) -> lastResult[at] : REFUSED)
	:: else ->
		result = REFUSED;
		if
		:: ON(GUARD_CANCEL_WRITES) -> record(at, c, REFUSED)
		:: else
		fi
	fi;
	respond(c, result)
}

inline dropQueue() {
	queued[1] = false; queued[2] = false
}

#define PICK(is)      if :: is(1) -> c = 1 :: is(2) -> c = 2 fi
#define IN_NETWORK(c) (copies[c] > 0)
#define QUEUED(c)     (queued[c])
#define PROPOSABLE(c) (queued[c] && len(proposals) < 2)

/* Cluster is the network, the leader and the log. */
proctype Cluster() {
	byte c, at;
	mtype kind, result;
end:
	do
	:: atomic { PICK(IN_NETWORK); copies[c]--; queued[c] = true; c = 0 }
	:: atomic { PICK(PROPOSABLE); queued[c] = false; proposals ! CALL, c; c = 0 }
	:: atomic { PICK(QUEUED); queued[c] = false; respond(c, DROPPED); c = 0 }
	:: atomic {
			proposals ? kind, c;
			if
			:: kind == CALL -> applyCall(c)
			:: else -> applyCancel(c)
			fi;
			c = 0; at = 0; kind = 0; result = 0
		}
	:: atomic { MAY_LOSE && len(proposals) > 0 -> proposals ? _, _; dropQueue() } /* a change of leader */
	:: atomic { !V5 && partition == 0 -> partition = 1; dropQueue() }             /* a split */
	:: atomic { barrier != 0 -> horizon = barrier; barrier = 0 }
	:: atomic { holder == OTHER -> holder = FREE }
	od
}

inline finish(how) {
	assert(how != REFUSED && how != FAILED || effects == 0); /* nil and TRYAGAIN are true */
	assert(how != FAILED || gone);                           /* a live wait goes on */
	reply = how;
	response = NONE;
	goto done
}

/* Node is wait.lockWait. */
proctype Node() {
	byte stamp;
	atomic { stamp = clock; received = true };
	do
	:: atomic { current > 0 && !(V5 && (effects > 0 || ANY_QUEUED)) -> finish(REFUSED) } /* the deadline */
	:: atomic {
			current == 0 || current < CALLS && WAITS ->
			current++;
			target[current] = partition;
			since[current] = stamp;
			response = NONE;
			if
			:: WAITS -> copies[current] = (ON(GUARD_RUN_ONCE) -> 1 : 2)
			:: else -> proposals ! CALL, current
			fi
		};
		if
		:: ANSWERED
		:: atomic { MAY_STOP && (!V5 || ANY_QUEUED) -> goto done }
		:: atomic { response == DROPPED -> response = REFUSED }
		:: atomic { MAY_LOSE && (V5 || !ON(GUARD_CANCEL_LOST)) -> response = REFUSED }
		:: atomic { !V5 && len(proposals) < 2 -> response = NONE; proposals ! CANCEL, current };
			if
			:: ANSWERED
			:: atomic { ON(GUARD_AWAIT_CANCEL) -> finish(UNCERTAIN) }
			:: atomic { !ON(GUARD_AWAIT_CANCEL) -> response = REFUSED }
			fi
		fi;
		atomic {
			if
			:: response == GRANTED ->
				holder = (gone && WAITS && holder == OWNER -> FREE : holder); /* the release of an undelivered grant */
				finish(GRANTED)
			:: response == BARRED && (gone && ON(GUARD_STOP_IF_GONE) || !ON(GUARD_REPEAT_IF_THERE)) -> finish(FAILED)
			:: else -> stamp = (response == BARRED -> clock : stamp)
			fi
		}
	od;
done:
	skip
}

/* unlock is the last UNLOCK of a series, which returns 0. It takes effect at once, so it overtakes all proposals. */
inline unlock() {
	holder = (holder == OWNER -> FREE : holder);
	if
	:: !V5 && ON(GUARD_RAISE_BARRIER) -> clock++; barrier = clock
	:: else
	fi
}

proctype Client() {
end:
	if
	:: atomic { received && (!V5 || ANY_QUEUED || len(proposals) > 0) -> gone = true }
	:: !V5 && reply != NONE
	:: received && !ON(GUARD_UNLOCK_LAST)
	fi;
	atomic { unlock(); gaveUp = true };
	gone = true /* a late close */
}

proctype SameOwner() {
	atomic { unlock() }
}

init {
	atomic {
		chooseGuard();
		run Cluster();
		run Node();
		if
		:: !IN(FAULT_LATE_WAIT) -> run Client()
		:: else
		fi;
		if
		:: !V5 -> run SameOwner()
		:: else
		fi
	};
	timeout;
	assert(!(gaveUp && holder == OWNER)) /* no lasting hold */
}
