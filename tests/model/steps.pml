/*
 * A model of the timestamps of a shared commit: txn/coord/steplog.go.
 *
 * The commit has two steps. Step k writes key k, and the keys are in two partitions. The last step gets the
 * commit timestamp, and the first the timestamp before it. A part of a parallel commit reserves both after
 * the timestamp of its intent. A two-phase commit allocates both from the oracle.
 *
 * Another client takes a timestamp at any time. A reader reads both keys at any timestamp that has been
 * allocated, as with ASOF. The commit does not fail; commit.pml has the failures.
 */

#define GUARD_RESERVE_IN_PART   1 /* each part reserves timestamps for all steps, not only for its own */
#define GUARD_RESERVE_AT_ORACLE 2 /* so does a two-phase commit */
#define GUARD_HIGHEST_PROPOSAL  3 /* all steps use the timestamps of the highest proposal */
#define GUARD_FIRST_ABOVE_READS 4 /* the first timestamp of an entry is above the reads already served */
#define GUARD_INTENT_AT_FIRST   5 /* an intent has that timestamp, so readers between the steps wait for it */
#define GUARD_STEPS_ASCEND      6 /* a version is behind the commit timestamp by the number of later steps */

#include "guards.h"

bool parallel;
byte clock;
byte maxRead[2];
byte intent[2];   /* the timestamp of the intent, or 0 */
byte proposed[2];
byte version[2];

byte other;    /* the other client's timestamp */
byte snapshot; /* the reader's */
bool saw[2];

proctype Part(bit k) {
	byte first, last;
again:
	atomic {
		first = clock + 1;
		last = (!parallel -> first : (ON(GUARD_RESERVE_IN_PART) -> first + 2 : first));
		clock = last
	};
	atomic {
		if
		:: (ON(GUARD_FIRST_ABOVE_READS) -> first : last) <= maxRead[k] -> goto again
		:: else
		fi;
		intent[k] = (ON(GUARD_INTENT_AT_FIRST) -> first : last);
		proposed[k] = last
	}
}

#define BEHIND(k) (ON(GUARD_STEPS_ASCEND) -> 1 - k : k)
#define AT(k)     (parallel && !ON(GUARD_HIGHEST_PROPOSAL) -> proposed[k] : at)

inline resolve(k) { atomic { version[k] = AT(k) - BEHIND(k); intent[k] = 0 } }

proctype Coordinator() {
	byte at;
	intent[0] != 0 && intent[1] != 0;
	atomic {
		if
		:: parallel -> at = MAX(proposed[0], proposed[1])
		:: else -> clock = clock + (ON(GUARD_RESERVE_AT_ORACLE) -> 2 : 1); at = clock
		fi
	};
	if
	:: resolve(0); resolve(1)
	:: resolve(1); resolve(0)
	fi
}

inline read(k) {
	atomic {
		intent[k] == 0 || intent[k] >= snapshot;
		maxRead[k] = MAX(maxRead[k], snapshot);
		saw[k] = version[k] != 0 && version[k] <= snapshot
	}
}

proctype Reader() {
	atomic {
		snapshot = clock;
		do
		:: snapshot > 0 -> snapshot--
		:: break
		od
	};
	if
	:: read(0); read(1)
	:: read(1); read(0)
	fi
}

proctype Other() { atomic { clock++; other = clock } }

init {
	atomic {
		chooseGuard();
		if
		:: parallel = true
		:: parallel = false
		fi;
		run Part(0);
		run Part(1);
		run Coordinator();
		run Reader();
		run Other()
	};
	timeout;
	assert(version[0] != other && version[1] != other); /* timestamps are unique */
	assert(version[0] < version[1]);                    /* the steps are in order */
	assert(saw[0] == (version[0] <= snapshot));         /* the reads are repeatable */
	assert(saw[1] == (version[1] <= snapshot))
}
