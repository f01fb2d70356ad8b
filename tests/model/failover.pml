/* Failover with a fence, three nodes, no clocks. Run it with check.sh.
 *
 * Checked: a commit that any primary acknowledges, at any time, is in the WAL with which each
 * later timeline began. And the answer lease that such a commit gives has expired by then.
 *
 * The leader key can vanish at any moment (false suspicion, expiry, a person). Nothing ever stops
 * an old primary. Every step can be late or never happen, which covers dead nodes, cut links and
 * lost answers. A commit is acknowledged as early as possible; a later answer to the client
 * changes nothing for the check.
 *
 * A WAL is a set of bits. Timeline t has bit 3t for its first record, and 3t+1, 3t+2 for commits
 * (two on the first timeline, one on the others).
 * So comparing two WALs as numbers compares (timeline, position).
 *
 * Not modelled: a restored store, replaced data, shared names, incomplete records, a candidate
 * that an operator names, a switchover, cancelled commits, and whether a leader is ever found.
 *
 * -DQUORUM=0|1   synchronous_mode on | quorum (strict and not strict in the same run)
 * -DBACKLOG      also checks the lease that the growth of each member's WAL gives (module/backlog.c)
 * -DPLANT=n      1 a standby votes while its receiver runs
 *                2 a restart brings the old primary_conninfo back
 *                3 one vote too few
 *                4 a fenced standby follows a leader without a key (failsafe promise)
 *                5 the leader takes an unanswered write of `sync` for done
 *                6 a vote from an earlier term counts
 *                7 positions are compared without their timelines
 *                8 the grant does not make the last leader a voter
 *                9 a standby is complete without all WAL that the new leader has inherited
 *               10 a fetch confirms commits if its source is a primary
 *               11 the winner does not wait for the answer lease
 *               12 no mistake: fails if commits are acknowledged on three timelines (the model moves)
 *               13 with BACKLOG: the growth of the synchronous standbys' WAL is enough
 */
#ifndef PLANT
#define PLANT 0
#endif
#ifndef GRANTS
#define GRANTS 2
#endif
#ifndef CHANGES
#define CHANGES 2 /* writes of `sync` by a leader */
#endif

#define NONE 3
#define ME _pid
#define X ((_pid + 1) % 3)
#define Y ((_pid + 2) % 3)
#define B(n) (1 << (n))
#define HAS(set, n) (((set) >> (n)) & 1)
#define SIZE(s) (HAS(s, 0) + HAS(s, 1) + HAS(s, 2))
#define LENGTH(w) (SIZE(w) + SIZE((w) >> 3) + SIZE((w) >> 6) + SIZE((w) >> 9))
#define WITHIN(a, b) (((a) & ~(b)) == 0)
#define STANDBY 0
#define GRANTED 1
#define PRIMARY 2

/* the store */
#if QUORUM /* node 0 leads, and waits for any of 1 and 2, or for node 1 */
#define FIRST 6
#else
#define FIRST 2
#endif
byte holder = 0, term = 0, sync_leader = 0, voters = FIRST, quorum = QUORUM;
/* each node */
short wal[3] = 1;
byte role[3] = {2, 0, 0};
byte upstream[3] = {3, 0, 0};
byte timeline[3], grant[3], stale_upstream[3] = NONE;
short vote[3]; /* the position of a fenced standby; 0: not fenced in this term */
/* each primary: synchronous_standby_names, and what it knows of `sync` */
byte names[3] = {FIRST, 0, 0};
byte count[3] = {1, 0, 0};
byte known_v[3] = {FIRST, 0, 0};
byte known_q[3] = {QUORUM, 0, 0};
byte sent_v[3], sent_q[3];
byte sent[3]; /* 1: on its way or refused; 2: written, but not answered */
short confirmed[9]; /* the waiting commits that a standby has confirmed */
/* the checker */
short acked, began[GRANTS + 1];
short expired; /* the records that were written more than one answer lease ago, at least */
byte changes;
#ifdef BACKLOG
bool marked; /* the time S has come */
bool lapsed; /* one answer lease has passed since S, at least */
byte grown;  /* the nodes whose WAL has grown since S */
byte seen;   /* those of them that the first primary knows of */
#endif
hidden int i, c;

/* may_lack() of src/ha/data/voters.cpp */
#define SURE(v, n, k) ((k) - SIZE((n) & ~(v)))
#define MAY_LACK(v, n, k) (SIZE(v) - (SURE(v, n, k) > 0 -> SURE(v, n, k) : 0))
#define FITS(v, q, n, k) ((v) == 0 || MAY_LACK(v, n, k) <= (q))
/* `complete` of src/ha/sync/steps.cpp.
 * The old primary may still acknowledge what this leader has inherited. */
#define NEEDED ((acked & wal[ME]) | (PLANT == 9 -> 0 : began[timeline[ME]]))
#define LACKS(v, n) (HAS(v, n) && !WITHIN(NEEDED, wal[n]) && \
                     !(known_q[ME] == 0 && HAS(known_v[ME], n)))
#define WAITING(p) (wal[p] & (6 << 3 * timeline[p]) & ~acked)

inline check() {
  for (i : 1 .. GRANTS) { assert(began[i] == 0 || WITHIN(acked & (B(3 * i) - 1), began[i])) }
  for (i : 1 .. GRANTS) { assert(began[i] == 0 || WITHIN(acked & (B(3 * i) - 1), expired)) }
#ifdef BACKLOG
  for (i : 1 .. GRANTS) {
    assert(began[i] == 0 || lapsed || SIZE(seen) < (PLANT == 13 -> 1 : 2))
  }
#endif
#if PLANT == 12
  assert(!((acked & 6) && (acked & 48) && (acked & 384)));
#endif
  skip
}

inline acknowledge(p) {
  for (i : 1 .. 2) {
    c = 3 * timeline[p] + i;
    if
    :: HAS(wal[p], c) && count[p] <= (HAS(names[p], 0) & HAS(confirmed[3 * p], c)) +
         (HAS(names[p], 1) & HAS(confirmed[3 * p + 1], c)) +
         (HAS(names[p], 2) & HAS(confirmed[3 * p + 2], c)) -> acked = acked | B(c)
    :: else
    fi
  }
  for (i : 0 .. 2) { confirmed[3 * p + i] = confirmed[3 * p + i] & ~acked }
  check()
}

inline step_down() {
  role[ME] = STANDBY; timeline[ME] = 0; grant[ME] = 0; names[ME] = 0; count[ME] = 0;
  known_v[ME] = 0; known_q[ME] = 0; sent[ME] = 0; sent_v[ME] = 0; sent_q[ME] = 0;
  confirmed[3 * ME + X] = 0; confirmed[3 * ME + Y] = 0
}

inline next_term() {
  term++; holder = ME; grant[ME] = term;
#if PLANT != 6
  vote[0] = 0; vote[1] = 0; vote[2] = 0; /* the grant requires the `term` that a vote names */
#endif
  skip
}

/* sync_after_us() and first_sync_names() */
inline take_lock(strict) {
#if PLANT != 11
  expired = expired | wal[ME]; /* awaits_last_answers() */
#endif
#ifdef BACKLOG
  lapsed = lapsed || HAS(grown, ME) || ME == 0; /* node 0 has stopped answering */
#endif
  if
  :: quorum > 0 && PLANT != 8 -> voters = voters | B(sync_leader)
  :: quorum > 0 && PLANT == 8 -> quorum = 0
  :: else
  fi;
  voters = voters & ~B(ME);
  if
  :: strict && voters == 0 && sync_leader != ME -> voters = B(sync_leader); quorum = 0
  :: else
  fi;
  if
  :: quorum >= SIZE(voters) -> voters = 0; quorum = 0
  :: else
  fi;
  sync_leader = ME; next_term();
  role[ME] = GRANTED; timeline[ME] = term;
  known_v[ME] = voters; known_q[ME] = quorum; names[ME] = voters; count[ME] = SIZE(voters) - quorum
}

/* Any change that src/ha/sync/steps.cpp may make, in any order that its two rules allow. */
#define SET_NAMES(n, k) d_step { role[ME] == PRIMARY && (names[ME] != (n) || count[ME] != k) && \
  ((PLANT == 5 && sent[ME]) || FITS(known_v[ME], known_q[ME], n, k)) && \
  (!sent[ME] || FITS(sent_v[ME], sent_q[ME], n, k)) -> \
  names[ME] = n; count[ME] = k; acknowledge(ME) }
#define WRITE_SYNC(v, q) d_step { role[ME] == PRIMARY && holder == ME && !sent[ME] && \
  changes < CHANGES && (known_v[ME] != (v) || known_q[ME] != q) && FITS(v, q, names[ME], count[ME]) && \
  LACKS(v, X) + LACKS(v, Y) <= q -> changes++; sent[ME] = 1; sent_v[ME] = v; sent_q[ME] = q }

#if PLANT == 7
#define BEHIND(n) (LENGTH(vote[n]) <= LENGTH(wal[ME]))
#else
#define BEHIND(n) (vote[n] <= wal[ME])
#endif
#define VOTES(n) (HAS(voters, n) && vote[n] != 0 && BEHIND(n))
#define ELECTED (holder == NONE && term < GRANTS && role[ME] == STANDBY && vote[ME] && \
  (sync_leader == ME || ((quorum > 0 || HAS(voters, ME) || PLANT == 3) && \
   VOTES(0) + VOTES(1) + VOTES(2) >= quorum + (PLANT == 3 -> 0 : 1))))
#define UP upstream[ME]
/* A fenced standby fetches WAL under a name that no commit waits for. Its vote may be in use, and
 * stays. The agent chooses a standby as the source, but that server may be promoted meanwhile. */
#define FETCH(n) d_step { vote[ME] && WITHIN(wal[ME], wal[n]) && wal[ME] != wal[n] -> \
  receive(n, PLANT == 10) }

inline receive(from, confirms) {
  c = wal[from] & ~wal[ME]; wal[ME] = wal[ME] | (c & -c);
#ifdef BACKLOG
  grown = grown | (marked -> B(ME) : 0);
  seen = seen | (marked && confirms && from == 0 && role[0] == PRIMARY && timeline[0] == 0 -> B(ME) : 0);
#endif
  if
  :: role[from] == PRIMARY && confirms ->
       confirmed[3 * from + ME] = wal[ME] & WAITING(from); acknowledge(from)
  :: else
  fi
}

active [3] proctype node() {
end:
  do
  /* the primary, whether or not it still has the lock */
  :: d_step { role[ME] == PRIMARY && !HAS(wal[ME], 3 * timeline[ME] + (timeline[ME] == 0 -> 2 : 1)) ->
       c = 3 * timeline[ME] + 1 + HAS(wal[ME], 3 * timeline[ME] + 1);
       wal[ME] = wal[ME] | B(c); acknowledge(ME) }
#ifdef BACKLOG
  :: d_step { ME == 0 && !marked -> marked = true }
#endif
  :: SET_NAMES(0, 0)
  :: SET_NAMES(B(X), 1)
  :: SET_NAMES(B(Y), 1)
  :: SET_NAMES(B(X) | B(Y), 2)
  :: WRITE_SYNC(0, 0)
  :: WRITE_SYNC(B(X), 0)
  :: WRITE_SYNC(B(Y), 0)
  :: WRITE_SYNC(B(X) | B(Y), 0)
#if QUORUM
  :: SET_NAMES(B(X) | B(Y), 1)
  :: WRITE_SYNC(B(X) | B(Y), 1)
#endif
  :: d_step { sent[ME] == 1 && holder == ME && grant[ME] == term -> /* the write arrives */
       voters = sent_v[ME]; quorum = sent_q[ME]; sent[ME] = 2 }
  :: d_step { sent[ME] == 2 -> /* its answer arrives */
       known_v[ME] = sent_v[ME]; known_q[ME] = sent_q[ME]; sent[ME] = 0; sent_v[ME] = 0; sent_q[ME] = 0 }
  :: d_step { role[ME] == PRIMARY && holder == NONE && grant[ME] == term && term < GRANTS ->
       next_term() } /* reclaim_lock(): a new grant, the same timeline */
  :: d_step { role[ME] != STANDBY -> step_down() } /* a crash, or a demotion */

  /* the standby's server; its upstream can be a standby, too */
  :: d_step { UP != NONE && WITHIN(wal[ME], wal[UP]) && wal[ME] != wal[UP] -> receive(UP, 1) }
  :: FETCH(X)
  :: FETCH(Y)
  :: d_step { UP != NONE && role[UP] == PRIMARY && !WITHIN(wal[ME], wal[UP]) ->
       wal[ME] = wal[ME] & wal[UP] } /* pg_rewind */
#if PLANT == 2
  :: d_step { vote[ME] && UP == NONE && stale_upstream[ME] != NONE -> UP = stale_upstream[ME] }
#endif

  /* the standby's agent */
  :: d_step { holder == ME && term < GRANTS -> holder = NONE } /* someone deletes our key */
  :: d_step { role[ME] == STANDBY && holder == NONE && term < GRANTS &&
       (vote[ME] == 0 || (PLANT == 6 && UP != NONE)) -> /* fence, then vote */
#if PLANT == 2
       stale_upstream[ME] = UP;
#endif
#if PLANT != 1
       UP = NONE;
#endif
       vote[ME] = wal[ME] }
  :: d_step { role[ME] == STANDBY && sync_leader != ME && UP != sync_leader &&
       (holder != NONE || vote[ME] == 0 || PLANT == 4) -> UP = sync_leader } /* follow */
  :: d_step { ELECTED -> take_lock(0) }
  :: d_step { ELECTED -> take_lock(1) }
  :: d_step { role[ME] == GRANTED -> /* the promotion, however late */
       role[ME] = PRIMARY; UP = NONE; wal[ME] = wal[ME] | B(3 * timeline[ME]);
       began[timeline[ME]] = wal[ME]; check() }
  od
}
