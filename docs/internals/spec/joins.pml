/*
 * Two neighbouring generations, A and B, of the same three replicas, closed apart or by one joint decision: rules O1 to O3 as far as
 * ballots go, and O10, of docs/internals/design.md. docs/internals/spec/README.md tells what this shows and what it leaves out.
 *
 * -DK1, -DK2, -DK3: what ballots 1 to 3 begin with: 1 A alone, 2 B alone, 3 a joint decision; 0 no such ballot.
 *
 * A ballot is one attempt of one proposer. Its messages are late, repeated, lost, in any order: a promise and an acceptance may
 * happen at any time once the ballot has asked for it. What a replica promised and accepted it never forgets (O5), and
 * a proposer that stops is one that takes no further step.
 *
 * A decision is named by the ballot that made it, and is one for A, for B, or joint: 4*kind + ballot.
 */

#ifndef K3
#define K3 0
#endif

byte prom[6];    /* by register and replica: the highest ballot promised or accepted */
byte accb[6];    /* the ballot with which a decision was accepted */
byte accv[6];    /* that decision */

byte asks[3];    /* by ballot: registers (a set) that it wants promises for */
byte got[6];     /* by ballot and register: replicas (a set) that promised */
byte pb[18];     /* by ballot, register, replica: what those had accepted, and with which ballot */
byte pv[18];
byte wants[3];   /* by ballot: registers (a set) that shall accept, 0: not decided yet */
byte val[3];     /* and what */
byte own[3];     /* the register that it goes on with alone */
byte voted[3];   /* replicas (a set) that accepted */

byte decided[2]; /* ghosts: the decision of each register */
hidden byte one_decision;
hidden byte both_or_neither;
byte h0; byte h1; byte v0; byte v1; byte x;

#define A 1
#define B 2
#define BOTH 3
#define R(g,r)   ((g)*3+(r))
#define G(b,g)   (((b)-1)*2+(g))
#define M(b,g,r) ((((b)-1)*2+(g))*3+(r))
#define IN(set,i) (((set)>>(i))&1)
#define TWO(set) ((set)==3 || (set)>=5)
#define JOINT(v) ((v)/4==BOTH)
#define DEC(kind,b) (4*(kind)+(b))

/* O1, O10: a joint ballot is promised for both registers or for neither. An equal ballot is answered again. */
#define MAY(b,r) ((!IN(asks[b-1],0) || prom[R(0,r)]<=b) && (!IN(asks[b-1],1) || prom[R(1,r)]<=b))
#define GIVE(b,g,r) \
	if \
	:: IN(asks[b-1],g) && prom[R(g,r)]<=b && !IN(got[G(b,g)],r) -> \
		prom[R(g,r)] = b; \
		pb[M(b,g,r)] = accb[R(g,r)]; pv[M(b,g,r)] = accv[R(g,r)]; \
		got[G(b,g)] = got[G(b,g)] | (1<<r) \
	:: else \
	fi
inline promise(b) {
	d_step {
		asks[b-1]!=0 && wants[b-1]==0 && MAY(b,r) &&
		((IN(asks[b-1],0) && !IN(got[G(b,0)],r)) || (IN(asks[b-1],1) && !IN(got[G(b,1)],r))) ->
		GIVE(b,0,r);
		GIVE(b,1,r)
	}
}

/* The highest that was accepted in a register, by the promises of q. */
inline highest(b, g, q, h, v) {
	h = 0; v = 0;
	for (x : 0 .. 2) {
		if
		:: IN(q,x) && pb[M(b,g,x)]>h -> h = pb[M(b,g,x)]; v = pv[M(b,g,x)]
		:: else
		fi
	}
}

/* Against O10, F6: looks at what the other register holds now, at those who promised this one, and asks for no promise. */
inline look(g, q, h, v) {
	h = 0; v = 0;
	for (x : 0 .. 2) {
		if
		:: IN(q,x) && accb[R(g,x)]>h -> h = accb[R(g,x)]; v = accv[R(g,x)]
		:: else
		fi
	}
}

inline accepts(b, set, v) { wants[b-1] = set; val[b-1] = v }

/* A ballot for one register: o is that, and q promised it. */
inline alone(b, q) {
	d_step {
		wants[b-1]==0 && (asks[b-1]==A || asks[b-1]==B) && (got[G(b,asks[b-1]-1)]&q)==q ->
		own[b-1] = asks[b-1];
		highest(b, own[b-1]-1, q, h0, v0);
		if
		:: h0==0 -> accepts(b, own[b-1], DEC(own[b-1],b))
		:: h0!=0 && !JOINT(v0) -> accepts(b, own[b-1], v0)
		:: h0!=0 && JOINT(v0) ->
#if defined(DISMISSES)        /* against O10, F6: it is in one register only, for all that this proposer has heard */
			accepts(b, own[b-1], DEC(own[b-1],b))
#elif defined(FINISHES_HALF)  /* against O10: as if it were one for this register alone */
			accepts(b, own[b-1], v0)
#elif defined(READS)          /* against O10, F6: read, not promised */
			look(2-own[b-1], q, h1, v1);
			if
			:: v1==v0 -> accepts(b, BOTH, v0)
			:: else -> accepts(b, own[b-1], DEC(own[b-1],b))
			fi
#else
			asks[b-1] = BOTH
#endif
		fi;
		h0 = 0; h1 = 0; v0 = 0; v1 = 0; x = 0
	}
}

/* A ballot for both, by the promises of one majority q. */
inline together(b, q, kind) {
	d_step {
		wants[b-1]==0 && asks[b-1]==BOTH && (got[G(b,0)]&q)==q && (got[G(b,1)]&q)==q ->
		highest(b, 0, q, h0, v0);
		highest(b, 1, q, h1, v1);
		if
		:: h0 && h1 && v0==v1 && JOINT(v0) -> accepts(b, BOTH, v0)
		:: !h0 && !h1 && kind==BOTH -> accepts(b, BOTH, DEC(BOTH,b))
		:: else -> /* it binds nobody: they go on apart, what was accepted for one alone first */
			own[b-1] = (kind==BOTH -> A : kind);
			if
			:: own[b-1]==A && (!h0 || JOINT(v0)) && h1 && !JOINT(v1) -> own[b-1] = B
			:: own[b-1]==B && (!h1 || JOINT(v1)) && h0 && !JOINT(v0) -> own[b-1] = A
			:: else
			fi;
#ifdef REACHES_DISMISSED /* a witness */
			assert(!(h0 && JOINT(v0)) && !(h1 && JOINT(v1)));
#endif
			if
			:: own[b-1]==A && h0 && !JOINT(v0) -> accepts(b, A, v0)
			:: own[b-1]==B && h1 && !JOINT(v1) -> accepts(b, B, v1)
			:: else -> accepts(b, own[b-1], DEC(own[b-1],b))
			fi
		fi;
		h0 = 0; h1 = 0; v0 = 0; v1 = 0; x = 0
	}
}

/* O2: accepting is also a promise; a joint decision is accepted in both registers or in neither. */
#ifdef HALF_ACCEPTED /* against O10 */
#define TAKES(b,r) ((IN(wants[b-1],0) && prom[R(0,r)]<=b) || (IN(wants[b-1],1) && prom[R(1,r)]<=b))
#else
#define TAKES(b,r) ((!IN(wants[b-1],0) || prom[R(0,r)]<=b) && (!IN(wants[b-1],1) || prom[R(1,r)]<=b))
#endif
#define KEEP(b,g,r) \
	if \
	:: IN(wants[b-1],g) && prom[R(g,r)]<=b -> prom[R(g,r)] = b; accb[R(g,r)] = b; accv[R(g,r)] = val[b-1] \
	:: else \
	fi
#define MADE(b,g) \
	if \
	:: IN(wants[b-1],g) -> \
		one_decision = (decided[g]==0 || decided[g]==val[b-1]); \
		assert(one_decision); \
		decided[g] = val[b-1] \
	:: else \
	fi
inline accept(b) {
	d_step {
		wants[b-1]!=0 && !IN(voted[b-1],r) && TAKES(b,r) ->
		KEEP(b,0,r);
		KEEP(b,1,r);
		voted[b-1] = voted[b-1] | (1<<r);
		if
		:: TWO(voted[b-1]) ->
			MADE(b,0);
			MADE(b,1);
#ifdef REACHES_JOINT /* a witness: one ballot decides what another began */
			assert(!JOINT(val[b-1]) || val[b-1]==DEC(BOTH,b));
#endif
			both_or_neither = ((!JOINT(decided[0]) && !JOINT(decided[1])) || decided[0]==decided[1]);
			assert(both_or_neither)
		:: else
		fi
	}
}

#define BALLOT(b,k) \
	:: d_step { asks[b-1]==0 -> asks[b-1] = k } \
	:: promise(b) \
	:: alone(b,3) \
	:: alone(b,5) \
	:: alone(b,6) \
	:: alone(b,7) \
	:: together(b,3,k) \
	:: together(b,5,k) \
	:: together(b,6,k) \
	:: together(b,7,k) \
	:: accept(b)

active [3] proctype replica() {
	byte r = _pid;
end:	do
	BALLOT(1,K1)
	BALLOT(2,K2)
#if K3 > 0
	BALLOT(3,K3)
#endif
	od
}
