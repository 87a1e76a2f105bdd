/*
 * Idle logs (docs/internals/design.md, P10): one follower and one log, over any number of
 * generations. The other replicas are abstracted to any high watermark and any decided end that
 * generations.pml allows. The model checks that skipping an idle log changes neither a promise nor
 * the state of the store after a decision.
 */

#define MAX 4

/* The store */
byte last;    /* end of the local log, including records after a gap or from a failed write */
byte intact;  /* durable, contiguous end of the span */
byte marked;  /* high watermark */

/* The replica */
bit in_use;   /* the log is active */
bit pinned;
byte entry;   /* while idle: the end in the table */
byte hw;      /* while active */
byte begin;   /* start of the span */

byte committed; /* ghost: the end of the records that are on a majority */
hidden byte promise_exact, no_tail, end_marked;

inline activate() {
	hw = (in_use -> hw : entry);
	in_use = 1
}

#ifdef RETIRES_PINNED
#define PINNED false
#else
#define PINNED pinned
#endif
#ifdef SKIPS_CHANGED
#define CHANGED(end) false
#else
#define CHANGED(end) (entry != end)
#endif

inline decide(end) {
	d_step {
		end >= committed ->
		promise_exact = (in_use || entry == intact && entry <= committed);
		assert(promise_exact);
		if
		:: in_use || CHANGED(end) -> last = (last > end -> end : last); marked = end
		:: else
		fi;
		no_tail = (last <= end);
		assert(no_tail);
		end_marked = (marked == end);
		assert(end_marked);
		committed = end; begin = end; intact = end; entry = end; in_use = 0; pinned = 0
	}
}

active proctype follower() {
	do
	:: d_step { /* an append or a copy */
		intact < MAX -> activate(); intact++; last = (last > intact -> last : intact) }
	:: d_step { /* a write that fails but reaches the disk */
		intact < MAX && last <= intact -> activate(); last = intact + 1; pinned = 1 }
	:: d_step { /* a majority acknowledges, with or without this replica */
		committed < MAX -> committed++ }
	:: d_step { /* a heartbeat */
		activate(); hw = committed; marked = hw }
	:: d_step { /* the sweep */
		in_use && !PINNED && intact == hw -> entry = hw; in_use = 0 }
	:: d_step { /* a restart that finds damage and an old high watermark */
		intact > begin -> intact--; marked = begin; hw = begin; in_use = 1; pinned = (last > intact) }
	:: decide(0) :: decide(1) :: decide(2) :: decide(3) :: decide(MAX)
	od
}
