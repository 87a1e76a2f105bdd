/*
 * Generations of one range and one log (docs/internals/design.md, O1 to O5, O12, O15, P1, P2, P4, P5): how a generation is
 * closed exactly once while its leader appends, its replicas crash and one loses its disk.
 *
 * Three replicas. Generation 0 is led by replica 0; what closes it makes generation 1, which may be closed too. In a
 * generation at most two offsets are given. A message that was sent stays sent: it may be handled late, more than once,
 * in any order, or never. What a replica is told in one step is persisted in that step, except where the rules tell
 * write and flush apart: a record is written first and durable later, and a crash takes what is not durable.
 *
 * Sizes, by -D:      GENS 1|2    B0 B1 ballots in each register (up to 3)   A0 A1 offsets given in each (up to 2)
 *                    CRASHES     LOSSES (of a disk, at most 1; each is a crash too and comes on top)
 * Mutations, by -D:  named where they stand (`against O2`); each switches one rule off, and check.sh sees it fail.
 */

#ifndef GENS
#define GENS 1
#endif
#ifndef B0
#define B0 2
#endif
#ifndef B1
#define B1 1
#endif
#ifndef A0
#define A0 1
#endif
#ifndef A1
#define A1 1
#endif
#ifndef CRASHES
#define CRASHES 0
#endif
#ifndef LOSSES
#define LOSSES 0
#endif

/* ---- replicas: what is persisted */

byte prom[6];    /* highest ballot promised, by generation and replica; not 0 means sealed (O1) */
byte accb[6];    /* ballot of the decision accepted last */
byte accv[6];    /* that decision: named by the ballot that made it */
byte com[6];     /* the decision that this replica knows to be decided (O3) */
byte slot[12];   /* the log, by generation, replica and place in the span: 0 nothing, r record r written, r+2 durable */
bit disk[3];     /* 0 is the disk that generation 0 names, 1 a new one (O12) */
bit copied[6];   /* what it holds came in part by a copy (O2), after it was sealed */

/* ---- replicas: what a crash takes */

byte runs[3];    /* process starts (O15) */
byte hwk[6];     /* high watermark heard, as a place in the span */
byte given[2];   /* the leader of a generation: offsets given */
byte hw[2];      /* and acknowledged: the high watermark. Both are the leader's alone, and dead when its run is */

/* ---- messages */

byte sent[4];    /* frames: the records (a set) sent for a place of a generation */
byte ack[6];     /* durable end that a replica has answered, as a place in the span */
byte pe[18];     /* promises, by generation, ballot, replica: 1 + end of the span; 0 none */
byte ph[18];     /* high watermark known to the promiser */
byte pb[18];     /* ballot and decision that it had accepted */
byte pv[18];
byte voted[6];   /* by generation and ballot: replicas (a set) that answered `accepted` */

/* ---- proposals, by generation and ballot */

#define IDLE      0
#define PROPOSING 1
#define COPYING   2
#define COPIED    3
#define ACCEPTING 4 /* the accept is out and stays out, whatever becomes of the proposer */
#define DEAD      5 /* the proposer crashed before; its proposal is still out */

byte phase[6];
byte val[6];     /* the decision it wants accepted */
byte cq[6];      /* while copying: the promisers counted (a set) and their highest high watermark */
byte ch[6];
byte de[6];      /* a decision, named by the ballot that made it: absolute end of the log, */
byte dr[6];      /* run of the next leader, who is its maker, */
byte dn[6];      /* replicas (a set) that it names with their new disk */

/* ---- ghosts: no rule reads them */

byte decided[2]; /* the decision that a majority has accepted */
byte cur[4];     /* the record for which the leader waits at a place */
byte lost;       /* disks */
byte crashes;
hidden byte one_decision;         /* claims, by the name that a violation shows */
hidden byte none_acked_above_end;
hidden byte acked_on_majority;
hidden byte kept_on_majority;
hidden byte offsets_grow;
hidden byte x;
hidden byte y;
hidden byte e;
hidden byte h;
hidden byte n;

#define R(g,r)    ((g)*3+(r))
#define P(g,b)    ((g)*3+(b)-1)
#define M(g,b,r)  (((g)*3+(b)-1)*3+(r))
#define S(g,r,i)  slot[((g)*3+(r))*2+(i)]
#define T(g,i)    ((g)*2+(i))
#define IN(set,r) (((set)>>(r))&1)
#define TWO(set)  ((set)==3 || (set)>=5) /* a majority of three */

#define DURABLE(s)  ((s)>=3)
#define VOLATILE(s) ((s)==1 || (s)==2)
#define END(g,r)    (S(g,r,1) -> 2 : (S(g,r,0) -> 1 : 0))
#define DEND(g,r)   (DURABLE(S(g,r,1)) -> 2 : (DURABLE(S(g,r,0)) -> 1 : 0))
#define PREFIX(g,r) (DURABLE(S(g,r,0)) -> (DURABLE(S(g,r,1)) -> 2 : 1) : 0)
#define FLUSHED(g,r) (!VOLATILE(S(g,r,0)) && !VOLATILE(S(g,r,1)))
#define HOLD(g,i,c) ((S(g,0,i)==(c)+2) + (S(g,1,i)==(c)+2) + (S(g,2,i)==(c)+2))

#define BEGIN(g)   ((g)==0 -> 0 : de[P(0,decided[0])])
#define LEAD(g)    ((g)==0 -> 0 : decided[0]%3)
#define OWN(g,b)   ((LEAD(g)+(b))%3)    /* who proposes with ballot b: the followers first, then the leader itself */
#define MADE(g,r)  ((g)==0 || com[R(0,r)]!=0) /* r knows the decision that made g */

#define NAMED(g,r) ((g)==0 -> disk[r]==0 : IN(dn[P(0,decided[0])],r)==disk[r])
#ifdef NEW_DISK_VOTES /* against O12 */
#define VOTES(g,r) true
#else
#define VOTES(g,r) NAMED(g,r)
#endif
#ifdef NEW_DISK_WRITES /* against O12 */
#define WRITES(g,r) true
#else
#define WRITES(g,r) NAMED(g,r)
#endif

#define REPLICA(g,r) (MADE(g,r) && com[R(g,r)]==0 && VOTES(g,r))
#ifdef SEAL_FORGOTTEN /* against O1, O5: a replica that restarts keeps its promise and forgets what follows from it */
#define SEALED(g,r)  (prom[R(g,r)]!=0 && runs[r]==0)
#else
#define SEALED(g,r)  (prom[R(g,r)]!=0)
#endif
#define OPEN(g,r)    (MADE(g,r) && com[R(g,r)]==0 && WRITES(g,r) && !SEALED(g,r))

#ifdef ANY_RUN_LEADS /* against O15 */
#define LEADS(g,r) (MADE(g,r) && NAMED(g,r) && LEAD(g)==(r))
#else
#define LEADS(g,r) (MADE(g,r) && NAMED(g,r) && LEAD(g)==(r) && runs[r]==((g)==0 -> 0 : dr[P(0,decided[0])]))
#endif

/* The leader gives the next offset to a record and sends it to all, itself among them (P1). */
inline give(g, limit) {
	d_step {
		LEADS(g,r) && OPEN(g,r) && given[g]<limit ->
		cur[T(g,given[g])] = (sent[T(g,given[g])] -> 2 : 1);
		sent[T(g,given[g])] = sent[T(g,given[g])] | cur[T(g,given[g])];
		given[g]++
	}
}

/* Against P1: the leader's own write failed, so it gives that offset to another record. */
inline reuse(g) {
	d_step {
		LEADS(g,r) && OPEN(g,r) && given[g]>hw[g] && S(g,r,given[g]-1)==0 && sent[T(g,given[g]-1)]==1 ->
		cur[T(g,given[g]-1)] = 2;
		sent[T(g,given[g]-1)] = 3
	}
}

/* A replica writes the record that comes next in its span (P2). */
#ifdef APPENDS_ANYWHERE /* against P2, P3: and answers its end, whatever is missing below */
#define NEXT(g,r,i)  (END(g,r)<=i)
#define WHOLE(g,r)   DEND(g,r)
#else
#define NEXT(g,r,i)  (END(g,r)==i)
#define WHOLE(g,r)   PREFIX(g,r)
#endif
inline append(g, i, c) {
	d_step {
		OPEN(g,r) && NEXT(g,r,i) && (sent[T(g,i)] & c) -> S(g,r,i) = c
	}
}

/* What was written becomes durable; sealed or not. */
inline flush(g) {
	d_step {
		!FLUSHED(g,r) ->
		S(g,r,0) = (VOLATILE(S(g,r,0)) -> S(g,r,0)+2 : S(g,r,0));
		S(g,r,1) = (VOLATILE(S(g,r,1)) -> S(g,r,1)+2 : S(g,r,1))
	}
}

/* It answers its durable end to the leader (P1, P2), also when sealed meanwhile, which is more than the rules allow. But
 * what was copied to it after the seal it answers to nobody. */
#ifdef ANSWERS_COPIES /* against O1 */
#define HELD_BACK(g,r) false
#else
#define HELD_BACK(g,r) copied[R(g,r)]
#endif
#ifdef ACK_VOLATILE /* against P5 */
#define ACKS(g,r) END(g,r)
#else
#define ACKS(g,r) WHOLE(g,r)
#endif
inline answer(g) {
	d_step {
		MADE(g,r) && WRITES(g,r) && ack[R(g,r)]<ACKS(g,r) && !HELD_BACK(g,r) -> ack[R(g,r)] = ACKS(g,r)
	}
}

/* The leader acknowledges the next record: a majority has it. It need not know that it is deposed. */
#ifdef ACK_ALONE /* against P1 */
#define ENOUGH 1
#else
#define ENOUGH 2
#endif
inline acknowledge(g) {
	d_step {
		LEADS(g,r) && hw[g]<given[g] &&
		(ack[R(g,0)]>hw[g]) + (ack[R(g,1)]>hw[g]) + (ack[R(g,2)]>hw[g]) >= ENOUGH ->
		acked_on_majority = (HOLD(g,hw[g],cur[T(g,hw[g])]) + lost >= 2);
		assert(acked_on_majority);
		none_acked_above_end = (decided[g]==0 || BEGIN(g)+hw[g] < de[P(g,decided[g])]);
		assert(none_acked_above_end); /* by a deposed run */
#ifdef REACHES_DEPOSED /* a witness: a deposed leader acknowledges what was answered before the seal */
		assert(decided[g]==0);
#endif
#ifdef REACHES_SECOND  /* a witness: generation 1 acknowledges */
		assert(g==0);
#endif
		hw[g]++
	}
}

/* A frame or a heartbeat tells the high watermark. */
inline hear(g) {
	d_step {
		OPEN(g,r) && r!=LEAD(g) && hwk[R(g,r)]<hw[g] -> hwk[R(g,r)] = hw[g]
	}
}

/* O8: anybody may suspect the leader at any time, rightly or not. */
inline propose(g, b) {
	d_step {
		phase[P(g,b)]==IDLE && OWN(g,b)==r && REPLICA(g,r) -> phase[P(g,b)] = PROPOSING
	}
}

/* O1, first half: the promise is persisted and the replica sealed. */
inline seal(g, b) {
	d_step {
		phase[P(g,b)]!=IDLE && REPLICA(g,r) && prom[R(g,r)]<b -> prom[R(g,r)] = b
	}
}

/* O1, second half: what was in flight is durable, and the promise is answered. */
#if defined(SEAL_EARLY)      /* against O1: does not wait for appends in flight */
#define SETTLED(g,r)  true
#define REPORTS(g,r)  DEND(g,r)
#elif defined(SEAL_VOLATILE) /* against O1: reports what is not durable */
#define SETTLED(g,r)  true
#define REPORTS(g,r)  END(g,r)
#else
#define SETTLED(g,r)  FLUSHED(g,r)
#define REPORTS(g,r)  DEND(g,r)
#endif
inline promise(g, b) {
	d_step {
		phase[P(g,b)]==PROPOSING && REPLICA(g,r) && prom[R(g,r)]==b && pe[M(g,b,r)]==0 && SETTLED(g,r) ->
		pe[M(g,b,r)] = 1 + REPORTS(g,r);
		ph[M(g,b,r)] = (LEADS(g,r) -> hw[g] : hwk[R(g,r)]);
		pb[M(g,b,r)] = accb[R(g,r)];
		pv[M(g,b,r)] = accv[R(g,r)]
	}
}

/* O2: the proposer has the promises of a majority q. It takes over the decision accepted with the highest ballot, or
 * makes its own; what lies above the highest high watermark must be at a second promiser first. */
#define PROMISED(g,b,q) ((!IN(q,0) || pe[M(g,b,0)]) && (!IN(q,1) || pe[M(g,b,1)]) && (!IN(q,2) || pe[M(g,b,2)]))
inline decide(g, b, q) {
	d_step {
		phase[P(g,b)]==PROPOSING && OWN(g,b)==r && PROMISED(g,b,q) ->
		e = 0; h = 0; n = 0; y = 0; /* highest end, highest high watermark, how many have that end, ballot taken over */
		val[P(g,b)] = b;
		for (x : 0 .. 2) {
			if
			:: IN(q,x) ->
				if
				:: pe[M(g,b,x)]-1 > e -> e = pe[M(g,b,x)]-1; n = 1
				:: pe[M(g,b,x)]-1 == e -> n++
				:: else
				fi;
				if
				:: ph[M(g,b,x)] > h -> h = ph[M(g,b,x)]
				:: else
				fi;
#if defined(TAKES_LOWEST) /* against O2: any accepted decision will do */
				if
				:: pb[M(g,b,x)] && (y==0 || pb[M(g,b,x)] < y) -> y = pb[M(g,b,x)]; val[P(g,b)] = pv[M(g,b,x)]
				:: else
				fi
#elif !defined(TAKES_NOTHING) /* against O2 */
				if
				:: pb[M(g,b,x)] > y -> y = pb[M(g,b,x)]; val[P(g,b)] = pv[M(g,b,x)]
				:: else
				fi
#endif
			:: else
			fi
		}
		phase[P(g,b)] = COPIED;
		if
		:: val[P(g,b)]==b ->
			de[P(g,b)] = BEGIN(g) + e;
#ifdef ENDS_FORGOTTEN /* against O1, O2: a log that nobody wrote in g is reported to end at 0 */
			if
			:: e==0 -> de[P(g,b)] = 0
			:: else
			fi;
#endif
			dr[P(g,b)] = runs[r];
			dn[P(g,b)] = disk[0] | (disk[1]<<1) | (disk[2]<<2);
#ifndef COPIES_NOTHING /* against O2 */
			if
			:: n<2 && h<e -> phase[P(g,b)] = COPYING; cq[P(g,b)] = q; ch[P(g,b)] = h
			:: else
			fi
#endif
		:: else
		fi;
		for (x : 0 .. 2) {
			pe[M(g,b,x)] = 0; ph[M(g,b,x)] = 0; pb[M(g,b,x)] = 0; pv[M(g,b,x)] = 0
		};
		x = 0 /* spin cannot end a d_step with a loop */
	}
}

/* O2: one that promised this ballot, and no higher one since, fetches what lies above the high watermark. Where it is
 * behind, that is a piece of its own. It is durable when this is answered. */
#define WANTS(g,b,i) ((i)>=ch[P(g,b)] && BEGIN(g)+(i)<de[P(g,b)])
#define FROM(g,b,i)  ((IN(cq[P(g,b)],0) && DURABLE(S(g,0,i))) -> S(g,0,i) : \
	((IN(cq[P(g,b)],1) && DURABLE(S(g,1,i))) -> S(g,1,i) : ((IN(cq[P(g,b)],2) && DURABLE(S(g,2,i))) -> S(g,2,i) : 0)))
#define LACKS(g,b,i) (WANTS(g,b,i) && !DURABLE(S(g,r,i)))
inline copy(g, b) {
	d_step {
		phase[P(g,b)]==COPYING && IN(cq[P(g,b)],r) && REPLICA(g,r) && prom[R(g,r)]==b &&
		(LACKS(g,b,0) || LACKS(g,b,1)) && (!LACKS(g,b,0) || FROM(g,b,0)) && (!LACKS(g,b,1) || FROM(g,b,1)) ->
		S(g,r,0) = (LACKS(g,b,0) -> FROM(g,b,0) : S(g,r,0));
		S(g,r,1) = (LACKS(g,b,1) -> FROM(g,b,1) : S(g,r,1));
#ifdef REACHES_PIECE /* a witness: a piece is copied above a gap */
		assert(S(g,r,0));
#endif
#ifndef ANSWERS_COPIES
		copied[R(g,r)] = 1;
#endif
		phase[P(g,b)] = COPIED; cq[P(g,b)] = 0; ch[P(g,b)] = 0
	}
}

inline accepting(g, b) {
	d_step {
		phase[P(g,b)]==COPIED && OWN(g,b)==r -> phase[P(g,b)] = ACCEPTING
	}
}

/* O2, last sentence. Accepting is also a promise. The second of three makes it decided. */
#define KEPT(g,i) ((BEGIN(g)+(i)>=e || HOLD(g,i,1)+lost>=2 || HOLD(g,i,2)+lost>=2) && ((i)>=hw[g] || HOLD(g,i,cur[T(g,i)])+lost>=2))
inline accept(g, b) {
	d_step {
		phase[P(g,b)]==ACCEPTING && REPLICA(g,r) && prom[R(g,r)]<=b && !IN(voted[P(g,b)],r) ->
#ifndef ACCEPTS_LOWER /* against O2: accepting is no promise */
		prom[R(g,r)] = b;
#endif
		accb[R(g,r)] = b;
		accv[R(g,r)] = val[P(g,b)];
		voted[P(g,b)] = voted[P(g,b)] | (1<<r);
		if
		:: TWO(voted[P(g,b)]) ->
			one_decision = (decided[g]==0 || decided[g]==val[P(g,b)]);
			assert(one_decision);
#ifdef REACHES_TAKEOVER /* a witness: what one proposer began another finishes */
			assert(val[P(g,b)]==b);
#endif
			if
			:: decided[g]==0 ->
				decided[g] = val[P(g,b)];
				e = de[P(g,decided[g])];
				offsets_grow = (e >= BEGIN(g));
				assert(offsets_grow);
				none_acked_above_end = (BEGIN(g)+hw[g] <= e);
				assert(none_acked_above_end);
				kept_on_majority = (KEPT(g,0) && KEPT(g,1));
				assert(kept_on_majority)
			:: else
			fi
		:: else
		fi
	}
}

/* O3: any replica may hear of it at any time, parents first, and cuts (P4). */
#define TAIL(g,r,i) (BEGIN(g)+(i) >= de[P(g,decided[g])])
inline commit(g) {
	d_step {
		decided[g]!=0 && com[R(g,r)]==0 && MADE(g,r) ->
		com[R(g,r)] = decided[g];
		copied[R(g,r)] = 0; /* what is left lies below the end */
#ifdef CUTS_NOTHING /* against P4: what lies above the end stays, at offsets of the next span */
		if
		:: g==0 && TAIL(g,r,0) -> S(1,r,0) = (S(g,r,0) -> 4 : 0); S(1,r,1) = (S(g,r,1) -> 4 : 0)
		:: g==0 && !TAIL(g,r,0) && TAIL(g,r,1) -> S(1,r,0) = (S(g,r,1) -> 4 : 0)
		:: else
		fi;
#endif
		S(g,r,0) = (TAIL(g,r,0) -> 0 : S(g,r,0));
		S(g,r,1) = (TAIL(g,r,1) -> 0 : S(g,r,1))
	}
}

/* A crash: what is not durable goes, also with the machine; proposals of this replica that are not out end. With loss,
 * the disk goes too and the replica comes back with a new one. */
#define STOP(g,b) phase[P(g,b)] = \
	((OWN(g,b)==r && phase[P(g,b)]!=IDLE && phase[P(g,b)]!=ACCEPTING) -> DEAD : phase[P(g,b)])
inline crash(loss) {
	d_step {
		(loss -> lost<LOSSES : crashes<CRASHES) ->
		crashes = crashes + !loss;
		lost = lost + loss;
		runs[r]++;
		STOP(0,1); STOP(0,2); STOP(0,3);
		if
		:: decided[0] -> STOP(1,1); STOP(1,2); STOP(1,3)
		:: else
		fi;
		for (x : 0 .. 1) {
			hwk[R(x,r)] = 0;
			S(x,r,0) = (loss || VOLATILE(S(x,r,0)) -> 0 : S(x,r,0));
			S(x,r,1) = (loss || VOLATILE(S(x,r,1)) -> 0 : S(x,r,1));
			if
			:: loss -> prom[R(x,r)] = 0; accb[R(x,r)] = 0; accv[R(x,r)] = 0; com[R(x,r)] = 0
			:: else ->
#ifdef PROMISE_NOT_PERSISTED /* against O5 */
				prom[R(x,r)] = accb[R(x,r)]
#endif
#ifdef ACCEPT_NOT_PERSISTED /* against O5 */
				accb[R(x,r)] = 0; accv[R(x,r)] = 0
#endif
				skip
			fi;
#ifdef ANY_RUN_LEADS
			if
			:: (x==0 || decided[0]) && LEAD(x)==r -> given[x] = DEND(x,r); hw[x] = (hw[x]<given[x] -> hw[x] : given[x])
			:: else
			fi;
#endif
		}
		if
		:: loss -> disk[r] = 1
		:: else
		fi
	}
}

#define BALLOT(g,b) \
	:: propose(g,b) \
	:: seal(g,b) \
	:: promise(g,b) \
	:: decide(g,b,3) \
	:: decide(g,b,5) \
	:: decide(g,b,6) \
	:: decide(g,b,7) \
	:: copy(g,b) \
	:: accepting(g,b) \
	:: accept(g,b)

#define SPAN(g,limit) \
	:: give(g,limit) \
	:: append(g,0,1) \
	:: append(g,1,1) \
	:: append(g,0,2) \
	:: append(g,1,2) \
	:: flush(g) \
	:: answer(g) \
	:: acknowledge(g) \
	:: hear(g) \
	:: commit(g)

active [3] proctype replica() {
	byte r = _pid;
end:	do
	SPAN(0,A0)
	BALLOT(0,1)
#if B0 > 1
	BALLOT(0,2)
#endif
#if B0 > 2
	BALLOT(0,3)
#endif
#if GENS > 1
	SPAN(1,A1)
#if B1 > 0
	BALLOT(1,1)
#endif
#if B1 > 1
	BALLOT(1,2)
#endif
#if B1 > 2
	BALLOT(1,3)
#endif
#endif
#ifdef REUSES_OFFSET
	:: reuse(0)
#endif
	:: crash(0)
	:: crash(1)
	od
}
