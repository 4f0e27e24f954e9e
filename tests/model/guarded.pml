/*
 * A model of guarded writes: internal/guard, internal/cluster/partition/guards.go, internal/cluster/tso/oracle.go and
 * txn/coord/guarded.go. The end of a lease and pruning follow internal/cluster/lessor/release.go.
 *
 * A precondition lies in partition P, and a write in partition K. An entry announces to the oracle that it may change
 * the precondition. A node learns from P's log that the precondition was true at a timestamp S, and sends the write
 * with that fact at any later time. K's leader refuses the write if the oracle knows of an announcement above S.
 *
 * The properties:
 *
 *  1. The precondition is true at the timestamp of a guarded write.
 *  2. A name with a lease's ID is listed under a lease that exists.
 *  3. A previous holder changes nothing after its successor has adopted the lease and read the name.
 *  4. A write on a hold passes if nothing ends the hold or raises the floor, also after an extension.
 *
 * The model has one cell, one name and one write. A shared cell only refuses more writes. An operation that meets an
 * intent gives up, because its retry equals an operation that arrives later. Renewals change nothing that the model
 * has. The model omits the time limit of a hold, which is the only reason why an extension must announce.
 */

#define GUARD_RELEASE_ANNOUNCES   1 /* the release, expiry, break or replacement of a hold announces */
#define GUARD_SEAL_ANNOUNCES      2 /* so does the seal of a lease */
#define GUARD_DELETION_ANNOUNCES  3 /* its deletion */
#define GUARD_ADOPTION_ANNOUNCES  4 /* its adoption */
#define GUARD_PRUNING_ANNOUNCES   5 /* the pruning of an attachment */
#define GUARD_PREWRITE_ANNOUNCES  6 /* and the prewrite of any of these changes */
#define GUARD_RETRY_ANNOUNCES     7 /* an entry that requests timestamps again announces again */
#define GUARD_CELL_HAS_LATEST     8 /* a cell gets the timestamp of the operation, and not the first of its entry */

#define GUARD_ENTRIES_ASCEND      9 /* a log is in timestamp order */
#define GUARD_INTENT_BLOCKS_FACT 10 /* an operation that meets an intent yields no fact */
#define GUARD_NO_FACT_IN_PREPARE 11 /* neither does a grant that may abort */
#define GUARD_OWN_TIMESTAMP      12 /* S is the timestamp of the operation, and not the last of its entry */
#define GUARD_RESULT_RECORDS_S   13 /* a resent operation yields the S of its recorded result */
#define GUARD_ATTACHMENT_FIRST   14 /* the operation that yields a fact for LEASE writes the attachment */

#define GUARD_COMPARE_ANSWER     15 /* the leader refuses a write if the answer is above S */
#define GUARD_ANNOUNCE_FIRST     16 /* the oracle records a request's announcements before it answers */
#define GUARD_RETRY_ASKS         17 /* an entry that requests timestamps again asks again */
#define GUARD_ANSWER_REQUIRED    18 /* the leader refuses the guards of an entry without answers */

#define GUARD_FLOOR_NEW_ORACLE   19 /* the floor of a new oracle is the highest earlier timestamp */
#define GUARD_FLOOR_FAST_PATH    20 /* the fast path raises the floor */
#define GUARD_FLOOR_OLD_FORMAT   21 /* so does a request in the old format */
#define GUARD_FLOOR_RANGE        22 /* and the range deletion of locks */

#define GUARD_SEAL_BEFORE_READS  23 /* the end of a lease reads the list and the names after the seal */
#define GUARD_READ_AWAITS_WRITE  24 /* a read waits for a write in flight, or voids its timestamps */
#define GUARD_PRUNING_HAS_INTENT 25 /* an intent in K keeps the name unattached until the pruning ends */
#define GUARD_REVOKE_VALIDATES   26 /* a revocation without a seal validates its read of a stale name */

#define FAULT_FACT_FROM_SNAPSHOT 101 /* a read at S yields a fact, also between a prewrite and its commit timestamp */
#define FAULT_FACT_FROM_CURRENT  102 /* a read of the current state yields a fact, and misses a change in flight */

#include "guards.h"

#define IN(fault) (without == fault)

#define P 0
#define K 1
#define LOG(partition) (whole -> P : partition)

/* What an entry tells the oracle. */
#define SILENT 0
#define CELL   1
#define FLOOR  2
#define ANNOUNCE(rule) (ON(rule) -> CELL : SILENT)
#define ANNOUNCE_PREWRITE(rule) (ON(rule) && ON(GUARD_PREWRITE_ANNOUNCES) -> CELL : SILENT)

#define NO_ANSWER 255

mtype = { IFHELD, HOLDER, LEASE };
/* RELEASE_AFTER_FACT shares the entry that yields the fact, and RELEASE_BEFORE_WRITE shares the entry of the write. */
mtype = { NOTHING, RELEASE, RELEASE_AFTER_FACT, RELEASE_BEFORE_WRITE, DELETE_RANGE, ADOPT, DELETE, SEAL, REVOKE };
mtype = { STABLE, NEW_ORACLE, FAST_PATH, OLD_FORMAT };

/* The scenario, which init chooses. */
mtype precondition;
mtype ending;  /* what makes the precondition false, apart from pruning */
mtype cluster; /* what raises the floor. With OLD_FORMAT, each request may have either format. */

/* The oracle. */
byte clock;
byte floor;
byte cell;

/* The leaders. */
bool whole;      /* P and K are one partition */
byte highest[2]; /* the last timestamp of each log, or of a later read at a timestamp */
bool inFlight;   /* the guarded write has requested timestamps that it may still use */

/* The state of P. */
bool held;       /* the hold exists, or the lease exists and has the node's binding */
bool sealed;
bool listed;     /* the name has an attachment */
bool intent;     /* on the hold or the lease */
bool listIntent; /* on the attachment */

/* The state of K. */
bool attached; /* the name has the lease's ID */
bool nameIntent;

byte fact; /* the S in the node's cache, or 0 */

/* The history, which only the properties use. */
bool began;         /* the precondition has been true */
byte ended;         /* the timestamp at which it has become false, or 0 */
byte written;       /* the timestamp of the guarded write, or 0 */
bool successorRead;

/* Spin 6.5.2 reads "ts - 1" in the argument of an inline as -1, so pass no such expression. */

inline allocate(at) { clock++; at = clock }

inline endAt(at) { ended = (began && (ended == 0 || at < ended) -> at : ended) }

/* The variables of a process that proposes entries. ts is the last timestamp of its entry. */
#define ENTRY_VARIABLES byte ts; bool retry, answered, ok

/* request takes the timestamps of count operations, of which the last one announces. It sets answered. */
inline request(count, announcement) {
	clock = clock + count;
	ts = clock;
	if
	:: cluster == FAST_PATH && whole ->
		floor = (ON(GUARD_FLOOR_FAST_PATH) -> ts : floor);
		answered = false
	:: cluster == OLD_FORMAT ->
		floor = (ON(GUARD_FLOOR_OLD_FORMAT) -> ts : floor);
		answered = false
	:: cluster != FAST_PATH || !whole ->
		answered = true;
		if
		:: retry && !ON(GUARD_RETRY_ANNOUNCES)
		:: else ->
			cell = (announcement == CELL -> (ON(GUARD_CELL_HAS_LATEST) -> ts : ts - count + 1) : cell);
			floor = (announcement == FLOOR -> ts : floor)
		fi
	fi
}

#define IN_ORDER(partition, count) (ts - count >= highest[LOG(partition)] || !ON(GUARD_ENTRIES_ASCEND))

inline append(partition) { highest[LOG(partition)] = MAX(highest[LOG(partition)], ts) }

/*
 * SUBMIT requests timestamps until the entry fits into the log, and then applies its operations. It is a macro,
 * because an inline cannot take another one as an argument.
 */
#define SUBMIT(partition, count, announcement, operations) \
	do \
	:: atomic { request(count, announcement); answered = false }; \
		atomic { \
			if \
			:: IN_ORDER(partition, count) -> append(partition); operations; ts = 0; retry = false; break \
			:: else -> ts = 0; retry = true \
			fi \
		} \
	od

/*
 * appendSilent appends an entry that neither announces nor asks, such as a resolution. Its only effect on other entries
 * is that those with earlier timestamps must request new ones.
 */
inline appendSilent(partition) { highest[LOG(partition)] = clock }

/* readName reads the current state of the name, and voids the timestamps of a write in flight. A read that waits is a later read. */
inline readName(result) {
	!nameIntent;
	inFlight = inFlight && !ON(GUARD_READ_AWAITS_WRITE);
	result = attached
}

/* The operations of P. Those that can fail set ok. */

inline grant() { held = true; began = true; fact = ts }

inline prepareGrant() { intent = true; fact = (ON(GUARD_NO_FACT_IN_PREPARE) -> fact : ts) }

inline prewrite() { ok = held && !intent; intent = intent || ok }

inline endHeld(at) {
	ok = held && !intent;
	if
	:: ok -> held = false; endAt(at)
	:: else
	fi
}

/* check is a precondition or an extension. */
inline check() {
	ok = held && !sealed && (!intent && !listIntent || !ON(GUARD_INTENT_BLOCKS_FACT));
	fact = (ok -> ts : fact)
}

inline checkAndRelease() {
	check();
	fact = (ok && ON(GUARD_OWN_TIMESTAMP) -> ts - 1 : fact);
	endHeld(ts)
}

inline attach() {
	check();
	if
	:: ok && !listed && ON(GUARD_ATTACHMENT_FIRST) -> listed = true; began = true; ended = 0
	:: else
	fi
}

inline replay() { fact = (ON(GUARD_RESULT_RECORDS_S) -> fact : ts) }

inline seal() { sealed = true; endAt(ts) }

inline prepareDeletion() { ok = !listIntent; intent = ok; listIntent = listIntent || ok && wasListed }

inline prepareDetach() { ok = listed && !listIntent; listIntent = listIntent || ok; inP = ok }

/* The operations of K. */

inline prepareRelease() { ok = !nameIntent; nameIntent = true }

inline prepareUnattached() {
	ok = !attached && !nameIntent;
	inK = ok && ON(GUARD_PRUNING_HAS_INTENT);
	nameIntent = nameIntent || inK
}

inline write() {
	assert(precondition != LEASE || listed && held); /* property 2 */
	assert(!successorRead);                          /* property 3 */
	attached = precondition == LEASE;
	written = ts
}

/* learnByRead is the rejected way to learn a fact. */
inline learnByRead() {
	atomic { allocate(ts) };
	atomic {
		!intent;
		if
		:: IN(FAULT_FACT_FROM_SNAPSHOT) ->
			append(P);
			fact = (held || ended > ts -> ts : 0)
		:: else -> fact = (held -> ts : 0)
		fi
	}
}

/* Node learns a fact, unless a grant provides it, and sends the guarded write. */
proctype Node() {
	ENTRY_VARIABLES;
	byte s, answer, before, released;
	if
	:: ending == RELEASE && (IN(FAULT_FACT_FROM_SNAPSHOT) || IN(FAULT_FACT_FROM_CURRENT)) -> learnByRead()
	:: precondition == IFHELD && ending != NOTHING /* It waits for the fact of the grant. */
	:: precondition == IFHELD && ending != RELEASE_AFTER_FACT -> SUBMIT(P, 1, CELL, check()) /* an extension */
	:: precondition != LEASE && ending != RELEASE_AFTER_FACT -> SUBMIT(P, 1, SILENT, check())
	:: ending == RELEASE_AFTER_FACT -> SUBMIT(P, 2, ANNOUNCE(GUARD_RELEASE_ANNOUNCES), checkAndRelease())
	:: precondition == LEASE -> SUBMIT(P, 1, SILENT, attach())
	fi;
	if
	:: ok && precondition == HOLDER -> SUBMIT(P, 1, SILENT, replay()) /* The response was lost. */
	:: ok = false
	fi;
end:
	do
	:: atomic {
			fact != 0;
			s = (retry -> s : fact);
			before = MAX(floor, cell);
			if
			:: ending == RELEASE_BEFORE_WRITE -> request(1, ANNOUNCE(GUARD_RELEASE_ANNOUNCES)); released = ts; allocate(ts)
			:: else -> request(1, SILENT)
			fi;
			if
			:: retry && !ON(GUARD_RETRY_ASKS)
			:: else -> answer = (answered -> (ON(GUARD_ANNOUNCE_FIRST) -> MAX(floor, cell) : before) : NO_ANSWER)
			fi;
			before = 0;
			answered = false;
			inFlight = true
		};
		atomic {
			if
			:: inFlight && IN_ORDER(K, 1) -> append(K)
			:: else -> retry = true; inFlight = false; ts = 0; goto end
			fi;
			if
			:: ending == RELEASE_BEFORE_WRITE -> endHeld(released)
			:: else
			fi;
			ok = (answer == NO_ANSWER -> !ON(GUARD_ANSWER_REQUIRED) : answer <= s || !ON(GUARD_COMPARE_ANSWER));
			if
			:: ok && !nameIntent -> write()
			:: else
			fi;
			inFlight = false;
			ts = 0; s = 0; answer = 0; fact = 0; ok = false; retry = false;
			break
		}
	od
}

/* Grant grants the hold with one entry, or in a transaction. */
proctype Grant() {
	ENTRY_VARIABLES;
	if
	:: SUBMIT(P, 1, SILENT, grant())
	:: SUBMIT(P, 1, SILENT, prepareGrant());
		atomic {
			appendSilent(P);
			if
			:: held = true; began = true
			:: skip /* It aborts. */
			fi;
			intent = false
		}
	fi
}

/* Change ends the hold or the binding with one entry, or in a transaction. rule makes it announce. */
proctype Change(byte rule) {
	ENTRY_VARIABLES;
	if
	:: ending == DELETE_RANGE -> SUBMIT(P, 1, (ON(rule) -> FLOOR : SILENT), endHeld(ts))
	:: ending != DELETE_RANGE -> SUBMIT(P, 1, ANNOUNCE(rule), endHeld(ts))
	:: ending != DELETE_RANGE ->
		SUBMIT(P, 1, ANNOUNCE_PREWRITE(rule), prewrite());
		if
		:: ok ->
			atomic {
				if
				:: allocate(ts); endAt(ts); ts = 0
				:: ok = false /* It aborts. */
				fi
			};
			atomic { appendSilent(P); held = !ok; intent = false }
		:: else
		fi
	fi;
	if
	:: ok && ending == ADOPT -> atomic { readName(ok); successorRead = true }
	:: else
	fi
}

/* EndLease deletes the lease and releases its name, after a seal or in a transaction that validates its reads. */
proctype EndLease() {
	ENTRY_VARIABLES;
	bool wasListed, found, inK;
	if
	:: ending == SEAL && ON(GUARD_SEAL_BEFORE_READS) -> SUBMIT(P, 1, ANNOUNCE(GUARD_SEAL_ANNOUNCES), seal())
	:: else
	fi;
	atomic { !listIntent; wasListed = listed };
	if
	:: atomic { wasListed && !nameIntent -> readName(found) }
	:: !wasListed
	fi;
	if
	:: ending == SEAL && !ON(GUARD_SEAL_BEFORE_READS) -> SUBMIT(P, 1, CELL, seal())
	:: else
	fi;
	SUBMIT(P, 1, ANNOUNCE_PREWRITE(GUARD_DELETION_ANNOUNCES), prepareDeletion());
	if
	:: !ok -> goto done
	:: atomic { ok && found -> appendSilent(K); prepareRelease(); inK = ok }
	:: ok && !found
	fi;
	atomic {
		allocate(ts);
		if
		:: ending == REVOKE ->
			ok = ok && listed == wasListed;
			if
			:: wasListed && !found && ON(GUARD_REVOKE_VALIDATES) -> append(K); ok = ok && !attached && !nameIntent
			:: else
			fi
		:: else
		fi;
		if
		:: ok -> endAt(ts)
		:: else
		fi;
		ts = 0
	};
	atomic {
		appendSilent(P);
		held = !ok;
		listed = listed && !(ok && wasListed);
		intent = false;
		listIntent = listIntent && !wasListed
	};
	if
	:: atomic { inK -> appendSilent(K); attached = attached && !ok; nameIntent = false }
	:: !inK
	fi;
done:
	skip
}

/* Prune deletes the attachment on the condition that the name is not attached. */
proctype Prune() {
	ENTRY_VARIABLES;
	bool inP, inK;
	if
	:: SUBMIT(P, 1, ANNOUNCE_PREWRITE(GUARD_PRUNING_ANNOUNCES), prepareDetach());
		atomic { appendSilent(K); prepareUnattached(); ok = ok && inP }
	:: atomic { appendSilent(K); prepareUnattached() };
		if
		:: ok -> SUBMIT(P, 1, ANNOUNCE_PREWRITE(GUARD_PRUNING_ANNOUNCES), prepareDetach())
		:: else
		fi
	fi;
	atomic {
		if
		:: ok -> allocate(ts); endAt(ts); ts = 0
		:: ok = false /* It aborts. */
		fi
	};
	do
	:: atomic { inP -> appendSilent(P); listed = listed && !ok; listIntent = false; inP = false }
	:: atomic { inK -> appendSilent(K); nameIntent = false; inK = false }
	:: !inP && !inK -> break
	od
}

/* Flush deletes the name, and leaves its attachment. */
proctype Flush() { atomic { !nameIntent; appendSilent(K); attached = false } }

proctype ReplaceOracle() { atomic { cell = 0; floor = (ON(GUARD_FLOOR_NEW_ORACLE) -> clock : 0) } }

proctype Split() { atomic { whole = false; highest[K] = highest[P] } }

#define UNDISTURBED (precondition == IFHELD && ending == NOTHING && cluster == STABLE)

init {
	atomic {
		chooseGuard();
		if
		:: cluster = STABLE
		:: cluster = NEW_ORACLE; run ReplaceOracle()
		:: cluster = FAST_PATH; whole = true; run Split()
		:: cluster = OLD_FORMAT
		fi;
		if
		:: precondition = IFHELD;
			if
			:: ending = NOTHING; held = true; began = true
			:: ending = RELEASE; run Grant(); run Change(GUARD_RELEASE_ANNOUNCES)
			:: ending = DELETE_RANGE; run Grant(); run Change(GUARD_FLOOR_RANGE)
			:: ending = RELEASE_AFTER_FACT; run Grant()
			:: cluster == STABLE -> ending = RELEASE_BEFORE_WRITE; whole = true; run Grant()
			fi
		:: precondition = HOLDER; held = true; began = true;
			if
			:: ending = ADOPT; run Change(GUARD_ADOPTION_ANNOUNCES)
			:: ending = DELETE; run Change(GUARD_DELETION_ANNOUNCES)
			fi
		:: precondition = LEASE; held = true;
			if
			:: skip /* The name is new. */
			:: listed = true; began = true; attached = true; run Flush()
			fi;
			if
			:: ending = NOTHING; run Prune()
			:: ending = SEAL; run EndLease()
			:: ending = REVOKE; run EndLease()
			fi
		:: cluster == STABLE -> precondition = LEASE; held = true;
			listed = true; began = true; /* The attachment is stale. */
			ending = SEAL; run EndLease(); run Prune()
		fi;
		run Node()
	};
	timeout;
	assert(written == 0 || began && (ended == 0 || written < ended)); /* property 1 */
	assert(!attached || listed && held);                              /* property 2 */
	assert(written != 0 || !UNDISTURBED);                             /* property 4 */
	assert(!intent && !listIntent && !nameIntent)                     /* no deadlock */
}
