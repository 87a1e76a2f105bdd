package rules

const (
	check    = "internal/ownership/check.go"
	digest   = "internal/ownership/digest.go"
	forget   = "internal/ownership/forget.go"
	attempt  = "internal/ownership/attempt.go"
	decide   = "internal/ownership/decide.go"
	disks    = "internal/ownership/disks.go"
	genesis  = "internal/ownership/genesis.go"
	history  = "internal/ownership/history.go"
	join     = "internal/ownership/join.go"
	machine  = "internal/ownership/machine.go"
	exchange = "internal/ownership/exchange.go"
	forced   = "internal/ownership/recover.go"
	register = "internal/ownership/register.go"
	runner   = "internal/ownership/runner.go"
	size     = "internal/ownership/size.go"
	split    = "internal/ownership/split.go"
	trigger  = "internal/ownership/trigger.go"
	zones    = "internal/ownership/placement.go"

	core     = "internal/replication/core.go"
	disk     = "internal/replication/disk.go"
	follower = "internal/replication/follower.go"
	idle     = "internal/replication/idle.go"
	leader   = "internal/replication/leader.go"
	repair   = "internal/replication/repair.go"
	seal     = "internal/replication/seal.go"
	session  = "internal/replication/session.go"
	deferred = "internal/replication/deferred.go"
	stream   = "internal/replication/stream.go"
	lease    = "internal/replication/lease.go"
	tick     = "internal/replication/tick.go"

	balance = "internal/placement/balance.go"
	ring    = "internal/token/ring.go"
	change  = "internal/topics/change.go"
	view    = "internal/topics/view.go"
)

// faults are small mistakes, one line each where that will do. A rule has one for each of its tests that docs/internals/design.md names.
var faults = []fault{
	{"R1", ring, "2*(ordinal-size/2)+1", "2*(size-1-ordinal)+1", "TestRingOrder"},
	{"R2", ring, "End: OfOrdinal(ring[(i+1)%n])", "End: OfOrdinal(ring[min(i+1, n-1)])", "TestRingProperties"},
	{"R3", ring, "if OfOrdinal(a) < OfOrdinal(b)", "if a < b", "TestRingProperties"},
	{"R4", size, "epoch < m.epoch ||", "", "TestR4SizeGoesByEpoch"},
	{"R4", attempt, "if m.present(at, next) {", "if true {", "TestR4NamesThoseThatAnswered"},
	{"R5", balance, "t.even(&t.leads, t.takeLeader)", "", "TestR5DefaultTopicIsBalanced"},
	{"R6", balance, "if t.perZone() < perZone {", "if perZone < 0 {", "TestR6AnyZonesAreSafe"},
	{"R7", zones, "z.Started > old.Started", "z.Started != old.Started", "TestR7LatestZoneWins"},
	{"R8", trigger, "p.info.Balanced == m.balanced()", "true", "TestR8TakeoverWaitsForTheSameLevel"},

	{"O1", register, "if s == nil {\n\t\t\tcontinue", "if s == nil {\n\t\t\tsealed++\n\t\t\tcontinue", "TestF8PromiseWaitsForTheSeal"},
	{"O1", history, "open.Promised = r.promised", "_ = r", "TestO1RestartSealsFirst"},
	{"O1", seal, "if g.storing > 0 || g.flushing != 0 {\n\t\treturn\n\t}\n\tif c.cfg", "if c.cfg", "TestO1F8SealWaitsForWhatIsInFlight"},
	{"O1", seal, "c.early[id] = true", "", "TestO1F25SealedBeforeItIsOpen"},
	{"O2", decide, "d.Ballot.Compare(highest.Ballot) > 0", "d.Ballot.Compare(highest.Ballot) < 0", "TestO2TakesOverTheHighestAccepted"},
	{"O2", decide, "if holders >= need {", "if holders >= 1 {", "TestF9CopyAboveTheHighWatermark"},
	{"O2", decide, "mergeEnds(before, at.promises)", "mergeEnds(nil, at.promises)", "TestF5EndsAreCarried"},
	{"O2", register, "if b.Compare(r.promised) > 0 {", "if r.promised.IsZero() {", "TestO2AcceptingIsAPromise"},
	{"O3", attempt, "counted(m, &at.g, at.accepts) >= m.needFor(at)", "len(at.accepts) > 0", "TestO3AMajorityDecides"},
	{"O4", register, "p.Ballot.Compare(higher) < 0", "p.Ballot.Compare(higher) <= 0", "TestF23EqualBallot"},
	{"O4", machine, "m.seeBallot(r.Promised)", "", "TestF23RoundsGrow"},
	{"O5", register, "if len(kept.Puts) > 0 {\n\t\tm.emit(kept)\n\t}\n\tfor _, r := range list", "defer func() { m.emit(kept) }()\n\tfor _, r := range list", "TestO5PromiseIsPersistedFirst"},
	{"O5", register, "if len(kept.Puts) > 0 {\n\t\tm.emit(kept)\n\t}\n\tfor _, r := range higher", "defer func() { m.emit(kept) }()\n\tfor _, r := range higher", "TestO5AcceptanceIsPersistedFirst"},
	{"O5", runner, "Ledger.Update(true,", "Ledger.Update(false,", "TestO5PersistWaitsForTheDisk"},
	{"O5", runner, "if !errors.Is(err, topology.ErrDiskFull) {", "if true {", "TestO5PersistWaitsForSpace"},
	{"O6", machine, "v := m.cfg.Rand.Uint64()", "v := rand.Uint64()", "TestSameSeedSameRun"},
	{"O7", register, "r.contests++", "", "TestO7ThoseWhoContendWaitLonger"},
	{"O7", trigger, "case r != nil && m.finishes(r):", "case false:", "TestF22SealedIsFinished"},
	{"O7", machine, "m.sawProgress(req.Proposing)", "", "TestO7ProgressIsNotOutbid"},
	{"O8", session, "f.g.awaited = c.now", "", "TestO8OpeningFollowerCountsAsAlive"},
	{"O8", trigger, "case m.failsOver(g):", "case false:", "TestFailoverAndReturn"},
	{"O8", trigger, "m.othersAgree(g)", "true", "TestF22SilentLeader"},
	{"O8", trigger, "case m.mustLeave(g):", "case false:", "TestF22LeaderGivesUp"},
	{"O9", split, "return o\n", "return -1\n", "TestO9Split"},
	{"O9", attempt, "at.answered[to] == uuid.Nil", "false", "TestO9NewBrokerDoesNotAnswer"},
	{"O10", trigger, "case r == nil && m.drains(g):", "case false:", "TestO10LeaderNamesNoLeavers"},
	{"O10", trigger, "case m.drains(g):", "case false:", "TestO10OutsiderClosesTheRangeOfALeaver"},
	{"O10", register, "for i := range closing {", "for i := range closing[:1] {", "TestF6NoJointDecisionOverAClosedOne"},
	{"O10", size, "if slices.Contains(p.leavers, m.cfg.Self) {", "if !m.leaver(d.Ordinal) && slices.Contains(p.leavers, m.cfg.Self) {", "TestO10ReleasedByThoseThatLeaveToo"},
	{"O10", size, "|| p.told != m.inForce()", "", "TestO10ReleasedUnderTheNInForce"},
	{"O11", genesis, "if len(m.probe.ok) == m.n()-1 {", "if true {", "TestF7Genesis"},
	{"O11", genesis, "if m.peers[o].info.Cluster != uuid.Nil {", "if m.peers[o].leaving {", "TestO11NoSecondCluster"},
	{"O12", history, "return ok && (r.Disk == m.cfg.Disk || len(g.Replicas) == 1 && m.n() == 1)", "return ok && r.Ordinal == m.cfg.Self", "TestF1NewDiskDoesNotVote"},
	{"O12", trigger, "case m.namesNewDisk(g):", "case false:", "TestF1LeaderNamesTheNewDisk"},
	{"O12", disks, "case info.Start < known.Start || info.Start == known.Start && known.Run != info.Run:", "case info.Start < known.Start:", "TestO12Admit"},
	{"O12", attempt, "ok && !m.superseded(r)", "ok", "TestO12ReplacedWhileItIsDecided"},
	{"O13", history, "if !m.named(d, o) {", "if false {", "TestO13EndsGoToReplicas"},
	{"O13", forget, "|| !p.cut ", "", "TestO13EndsAreForgotten"},
	{"O13", digest, "m.fetchDecisions(from)\n\t\t\treturn", "return", "TestO13Digests"},
	{"O13", history, "m.attach(&d); ", "", "TestO13PruningKeepsTheChainUsable"},
	{"O14", trigger, "if m.live(&g) < m.need(&g) {\n\t\t\tcontinue\n\t\t}\n\t\tif reason", "if m.live(&g) < len(g.Replicas) {\n\t\t\tcontinue\n\t\t}\n\t\tif reason", "TestO14TwoOfThreeStart"},
	{"O14", runner, "context.WithTimeout(ctx, c.Timeout)", "context.WithCancel(ctx)", "TestO14CallsEnd"},
	{"O15", trigger, "g.Leader == m.cfg.Self && g.Run == m.cfg.Run && m.votes(g)", "g.Leader == m.cfg.Self && m.votes(g)", "TestF2OneRun"},
	{"O15", follower, "case g.g.Run != run:", "case false:", "TestP2O15OnlyTheNamedRun"},
	{"O16", join, "max(a.Version, b.Version) + 1", "a.Version + 1", "TestO16JoinIsAboveBoth"},
	{"O16", check, "|| g.Version != highest+1 && !d.Pruned", "", "TestO16Tree"},
	{"O17", forced, "len(g.Replicas)-left >= topology", "len(g.Replicas)-left > topology", "TestO17AllThatAreLeft"},
	{"O17", forced, "if m.recovery.lost[r.Disk] {", "if m.superseded(r) {", "TestO17NotForWhatIsLostLater"},
	{"O17", forced, "e.End += m.recovery.margin", "", "TestO17Recover"},
	{"O18", exchange, "x.req, x.missing.has", "x.req, allPages", "TestO18MessagesCarryOnlyWhatDiffers"},
	{"O19", trigger, "|| m.unwritable || m.placement()", "|| m.placement()", "TestO19UnwritableLeaderHandsOverAndReturns"},
	{"O19", "internal/ownership/unwritable.go", "len(writable) < topology.Majority(len(g.Replicas))", "len(writable) == 0", "TestO19NoHandOverWithoutAWritableMajority"},
	{"O19", attempt, "if m.awaitsWritable(at) {", "if false {", "TestO19AttemptWaitsForAWritablePromise"},
	{"O19", "internal/replication/disk_health.go", "return ended", "return ended && failure == nil", "TestO19WriteWaitsForTheHandOver"},
	{"O20", "internal/ownership/derive.go", "Layout: e.Layout, End: end}", "Layout: e.Layout, End: max(end, e.End)}", "TestO20ReplicaCatchesUpAfterItsPeersLeft"},
	{"O20", "internal/ownership/derive.go", "if !ok {\n\t\t\treturn part, false", "if !ok {\n\t\t\tcontinue", "TestO20NothingIsTruncatedWithoutEvidence"},
	{"O20", "internal/replication/span_end.go", "; !ok || to < end {", "; ok && to < end {", "TestO20SpanEnd"},

	{"P1", leader, "ends[len(ends)-topology.Majority(len(ends))]", "ends[len(ends)-1]", "TestP1NoMajorityNoAcknowledgement"},
	{"P1", leader, "g.stopped = true\n", "l.next = l.durable\n", "TestP1F4AnOffsetIsGivenOnce"},
	{"P1", leader, "c.released = append(c.released, r)", "c.freeRound(r)", "TestP1RejectedBatchesInAGroupCommit"},
	{"P2", core, "next: begin, queued: begin, durable: begin, hw: begin}", "hw: begin}", "TestP2NoHistoryBeforeTheFirstWrite"},
	{"P2", follower, "return nil, ReasonUnknown\n", "return nil, ReasonClosed\n", "TestP2F13UnknownGeneration"},
	{"P3", stream, "if len(m.Refused) == 0 {", "if true {", "TestP3OnlyContiguousCounts"},
	{"P3", deferred, "f.conn.flying > 0 && f.conn.flying+f.deferredBytes > c.cfg.Window", "false", "TestP3WindowOfAFollower"},
	{"P3", disk, "return hole.From == e.From", "return false", "TestP3DamageDoesNotStallCatchUp"},
	{"P4", repair, "case r.cfg.Departed(source):", "case false:", "TestP4DamageWithoutACopyIsLost"},
	{"P4", repair, "if departed {", "if departed && false {", "TestP4DamageWithoutACopyIsLost"},
	{"P4", seal, "if ch.next <= end.End {", "if true {", "TestP4DecisionResolvesWhatWasInFlight"},
	{"P4", leader, "uncut || l.stale {", "uncut && false {", "TestP4LeaderOfALogThatIsNotCut"},
	{"P5", seal, "if c.cfg.FlushOnSeal && !g.flushed {", "if false {", "TestP5SealFlushes"},
	{"P5", leader, "case ch.failed && !g.stopped:", "case false:", "TestP1F4AnOffsetIsGivenOnce"},
	{"P6", repair, "for _, gap := range slices.Backward(gaps) {", "for _, gap := range gaps[:0] {", "TestP6RunnerRepairs"},
	{"P6", disk, "gap.To > max(begin, h.HighWatermark)", "gap.To > begin", "TestP6CommittedDamageKeepsTheLogEnd"},
	{"P7", decide, "at.whole = false\n", "return true\n", "TestF21LostEndIsNotDecided"},
	{"P8", attempt, "at.polls = m.unknownLease()", "at.polls = m.now", "TestP8FinishedForAnother"},
	{"P8", tick, "f.grant(sent)", "f.grant(c.now)", "TestP8F20LeaseCountsFromTheSending"},
	{"P8", stream, "f.grant(fl.sent)", "f.grant(c.now)", "TestP8ChunksGrantFromTheSending"},
	{"P8", tick, "f.term.extend(sent,", "f.term.extend(c.now,", "TestP8OnlyGrantedTermsCount"},
	{"P8", lease, "f.g.usesTerms = true", "f.g.usesTerms = false", "TestP8OnlyGrantedTermsCount"},
	{"P8", lease, "later(g.grantedUntil, grantExpiry(c.now, length))", "grantExpiry(c.now, length)", "TestP8PromiseCoversEveryGrant"},
	{"P8", seal, "left := max(0, g.pollsFrom.Sub(c.now))", "left := time.Duration(0)", "TestP8PromiseTellsOfLeases"},
	{"P8", leader, "case c.alone(g) > c.cfg.Lease:", "case false:", "TestP8WithoutAMajorityNothingIsTaken"},
	{"P9", follower, "case w.Base > l.next && w.Base <= l.start:", "case false:", "TestP9StartMoves"},
	{"P9", follower, "if start > l.start {", "if start != l.start {", "TestP9StartOnlyGrows"},
	{"P11", deferred, " || len(f.deferred) >= deferRounds", "", "TestP11DeferredBatchesArrive"},
	{"P11", deferred, "first.flying.n == 1 && first.latency <= 2*f.latency && ", "", "TestP11StalledReplicaDelaysOneWrite"},
	{"P12", "internal/replication/confirm.go", "since.Add(length).UnixNano()", "since.UnixNano()", "TestP12OnlyLaterResponsesConfirm"},
	{"P12", "internal/topics/cluster.go", "if refusesRequest(err) || err == nil", "if err == nil", "TestP12UnconfirmedLeaderReportsNoAbsence"},
	{"P12", "internal/replication/confirm.go", "v.id != first.id", "false", "TestP12LaterGenerationDoesNotConfirm"},
	{"P12", "internal/topics/cluster.go", "current != version", "current < version", "TestP12RegainedLeadershipConfirmsNoStaleTopic"},
	{"P13", "internal/replication/follower_lag.go", "case f.flying.first().sent.After(t.sentAll):", "default:", "TestP13FollowerLagIsMeasuredInTime"},
	{"P13", session, "f.synced, f.delay = false, followerLag{}", "f.synced = false", "TestP13NewSessionMustCatchUpFirst"},
	{"P15", "internal/replication/copies.go", "if p.acked >= end {", "if max(p.acked, l.hw) >= end {", "TestP15CopiesCountOnlyAcknowledgements"},
	{"P15", "internal/producing/min_insync.go", "return r.await(ctx, end, version, since)", "return nil", "TestP15AcknowledgementNeedsTheRequiredCopies"},
	{"P12", "internal/consuming/cluster.go", "after != before", "after < before", "TestP12ReelectedLeaderReportsNoStaleEnd"},
	{"P14", "internal/replication/follower_reads.go", "if !g.committed {", "if true {", "TestP14CommitReachesAFollowerThatServesReads"},
	{"P14", follower, "c.take(l, w.HighWatermark, w.Start)", "c.take(l, h.Next(), w.Start)", "TestP14FollowerLearnsOnlyCommittedOffsets"},
	{"P14", "internal/consuming/follower_fetch.go", "max(start, info.HighWatermark)", "max(start, info.End)", "TestP14FollowerServesOnlyWhatItKnowsToBeCommitted"},
	{"P14", "internal/consuming/follower_fetch.go", "max(info.Start, followed.Start)", "info.Start", "TestP14FollowerServesOnlyWhatItKnowsToBeCommitted"},
	{"P10", idle, " || ends[0] != *e", "", "TestP10OnlyChangedLogsAreExamined"},
	{"P10", idle, "!l.pinned && ", "", "TestP10FailedWriteKeepsALogActive"},

	{"C1", "internal/data/compact_write.go", "for w.written < w.next {", "for false {", "TestCompactionSurvivesAFaultAtEveryStep"},
	{"C2", "internal/data/compact_state.go", " || age.Abs() < p.MinCompactionLag {", " {", "TestCompactionSchedule"},
	{"C2", "internal/data/compact.go", "withoutLost(extents, lost)", "withoutLost(extents, lost[:0])", "TestC2CompactionWorksAroundLostRecords"},
	{"C3", "internal/compaction/cleaner.go", "horizon = min(horizon, peers[o].Expired)", "_ = o", "TestDeletedKeysNeverReturn"},
	{"C4", "internal/data/compact_copies.go", "if c.Cleaned < horizon {", "if false {", "TestStaleCopiesAreDiscarded"},
	{"C4", "internal/data/compact_copies.go", "if c.Target == 0 {", "if true {", "TestStaleCopiesAreDiscarded"},
	{"C5", "internal/compaction/exchange.go", "v == p.Version {", "v == p.Version || known {", "TestC5FormerReplicaLearnsTheHorizonBeforeItServes"},

	{"T1", change, "if !whole {", "if false {", "TestNewLeaderReadsFirst"},
	{"T2", change, "if cfg.Over(has).Equal(has) {", "if true {", "TestCreate"},
	{"T3", view, "case dead:", "case false:", "TestJudgeIsIdempotent"},
	{"T3", follower, "case TopicUnknown:", "case Knowledge(99):", "TestT3UnknownTopic"},
	{"T4", "internal/topics/validate.go", "cmp.Or(t.InitialPartitions, t.Partitions)", "t.Partitions", "TestGrowthKeepsTheLayout"},
	{"T5", "internal/topics/validate.go", "patch.Partitions > t.Partitions", "patch.Partitions > 0", "TestGrowthKeepsTheLayout"},
	{"T5", "internal/producing/idempotent_growth.go", "known < knownPartitions(&t)", "known < 0", "TestKeysWhilePartitionsAreAdded"},
	{"T6", "internal/topics/tombstones.go", "len(members) < c.cfg.Brokers()-1", "len(members) < 0", "TestT6NeededTombstonesStay"},
	{"T6", "internal/topics/tombstones.go", "e.Created.Before(keepBefore)", "keepBefore.IsZero()", "TestT6NeededTombstonesStay"},
	{"T6", "internal/topics/snapshot.go", "if p.unsettled {", "if false {", "TestT6SnapshotKeepsALateChange"},
	{"K1", "internal/statelog/shard.go", "generation, err := s.cfg.Cluster.Serve(", "generation, err := s.cfg.Cluster.Lead(", "TestK1ServesOnlyWithLeaseAndLog"},
	{"K1", "internal/statelog/shard.go", "AppendIn(ctx, generation,", "AppendIn(ctx, 0,", "TestK1RepeatsWritesInItsGeneration"},
	{"K2", "internal/statelog/journal/journal.go", "j.queuedTo++", "j.queuedTo += 0", "TestK2HoldsResponsesForEarlierRecords"},
	{"K2", "internal/kafkagroups/classic/record.go", "return journal.Hold(m.log, reply)", "return reply", "TestK2ResponsesWaitForTheLog"},
	{"K3", "internal/kafkagroups/classic/group.go", "g.save(now) // before any response", "// before any response", "TestK3GenerationIsNeverReused"},
	{"K4", "internal/kafkagroups/classic/offsets.go", "if !ok || m.cfg.TopicDeleted(o.TopicID) {", "if !ok {", "TestK4OffsetsEndWithTheirTopic"},
	{"K5", "internal/statelog/shard.go", "received.Before(s.since)", "false", "TestK5RejectsRequestsFromBeforeItsGeneration"},
}
