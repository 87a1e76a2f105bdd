package rules

const (
	acceptor     = "internal/ownership/acceptor.go"
	attempt      = "internal/ownership/attempt.go"
	backoff      = "internal/ownership/backoff.go"
	bootstrapper = "internal/ownership/bootstrapper.go"
	deriver      = "internal/ownership/deriver.go"
	detector     = "internal/ownership/detector.go"
	disks        = "internal/ownership/disks.go"
	env          = "internal/ownership/env.go"
	gossiper     = "internal/ownership/gossiper.go"
	handover     = "internal/ownership/handover.go"
	learner      = "internal/ownership/learner.go"
	machine      = "internal/ownership/machine.go"
	members      = "internal/ownership/members.go"
	planner      = "internal/ownership/planner.go"
	policy       = "internal/ownership/policy.go"
	proposer     = "internal/ownership/proposer.go"
	pruner       = "internal/ownership/pruner.go"
	recovery     = "internal/ownership/recovery.go"
	rpc          = "internal/ownership/rpc.go"
	runner       = "internal/ownership/runner.go"
	scaler       = "internal/ownership/scaler.go"
	size         = "internal/ownership/size.go"

	copies          = "internal/replication/copies.go"
	follower        = "internal/replication/follower.go"
	generation      = "internal/replication/generation.go"
	groupCommit     = "internal/replication/group_commit.go"
	idle            = "internal/replication/idle.go"
	leader          = "internal/replication/leader.go"
	leaderDefer     = "internal/replication/leader_defer.go"
	leaderHeartbeat = "internal/replication/leader_heartbeat.go"
	leaderSend      = "internal/replication/leader_send.go"
	leaderSession   = "internal/replication/leader_session.go"
	lease           = "internal/replication/lease.go"
	localLogs       = "internal/replication/local_logs.go"
	logBounds       = "internal/replication/log_bounds.go"
	repair          = "internal/replication/repair.go"
	runnerAppend    = "internal/replication/runner_append.go"
	runnerPeers     = "internal/replication/runner_peers.go"
	seal            = "internal/replication/seal.go"

	balance = "internal/placement/balance.go"
	ring    = "internal/token/ring.go"
)

// faults are small mistakes, one line each where that will do. A rule has one for each of its tests that docs/internals/design.md names.
var faults = []fault{
	{"R1", ring, "2*(ordinal-size/2)+1", "2*(size-1-ordinal)+1", "TestRingOrder"},
	{"R2", ring, "End: OfOrdinal(ring[(i+1)%n])", "End: OfOrdinal(ring[min(i+1, n-1)])", "TestRingProperties"},
	{"R3", ring, "if OfOrdinal(a) < OfOrdinal(b)", "if a < b", "TestRingProperties"},
	{"R4", size, "epoch < s.latest.Epoch ||", "", "TestR4SizeGoesByEpoch"},
	{"R4", proposer, "if viable(next, at.isPresent) {", "if true {", "TestR4NamesThoseThatAnswered"},
	{"R5", balance, "t.even(&t.leads, t.takeLeader)", "", "TestR5DefaultTopicIsBalanced"},
	{"R6", balance, "if t.perZone() < perZone {", "if perZone < 0 {", "TestR6AnyZonesAreSafe"},
	{"R7", planner, "z.Started > old.Started", "z.Started != old.Started", "TestR7LatestZoneWins"},
	{"R8", policy, "leader.info.Balanced == p.balanced()", "true", "TestR8TakeoverWaitsForTheSameLevel"},

	{"O1", acceptor, "ready = false", "", "TestF8PromiseWaitsForTheSeal"},
	{"O1", learner, "open.Promised = r.Promised", "_ = r", "TestO1RestartSealsFirst"},
	{"O1", seal, " || g.storing > 0 || g.flushing != 0", "", "TestO1F8SealWaitsForWhatIsInFlight"},
	{"O1", seal, "s.early[id] = true", "", "TestO1F25SealedBeforeItIsOpen"},
	{"O2", attempt, "d.Ballot.Compare(highest.Ballot) > 0", "d.Ballot.Compare(highest.Ballot) < 0", "TestO2TakesOverTheHighestAccepted"},
	{"O2", attempt, "holders >= quorum {", "holders >= 1 {", "TestF9CopyAboveTheHighWatermark"},
	{"O2", attempt, "parent != nil {", "parent != nil && false {", "TestF5EndsAreCarried"},
	{"O2", acceptor, "if b.Compare(r.Promised) > 0 {", "if r.Promised.IsZero() {", "TestO2AcceptingIsAPromise"},
	{"O3", proposer, "countVotes(p.members.disks, &at.g, at.accepts) >= p.quorum(at)", "len(at.accepts) > 0", "TestO3AMajorityDecides"},
	{"O4", acceptor, "p.Ballot.Compare(higher) < 0", "p.Ballot.Compare(higher) <= 0", "TestF23EqualBallot"},
	{"O4", machine, "m.proposer.observe(r.Promised)", "_ = r", "TestF23RoundsGrow"},
	{"O5", acceptor, "a.persist(promises)", "defer a.persist(promises)", "TestO5PromiseIsPersistedFirst"},
	{"O5", acceptor, "a.persist(change.Puts,", "defer a.persist(change.Puts,", "TestO5AcceptanceIsPersistedFirst"},
	{"O5", runner, "Ledger.Update(true,", "Ledger.Update(false,", "TestO5PersistWaitsForTheDisk"},
	{"O5", runner, "if !errors.Is(err, topology.ErrDiskFull) {", "if true {", "TestO5PersistWaitsForSpace"},
	{"O6", env, "id[8:], e.cfg.Rand.Uint64()", "id[8:], uint64(uuid.New().ID())", "TestSameSeedSameRun"},
	{"O7", backoff, "t.yields++", "", "TestO7ThoseWhoContendWaitLonger"},
	{"O7", policy, "case r != nil && p.backoff.shouldFinish(r):", "case false:", "TestF22SealedIsFinished"},
	{"O7", machine, "m.backoff.sawProgress(req.Proposing)", "", "TestO7ProgressIsNotOutbid"},
	{"O8", leaderSession, "f.g.lead.awaited = ld.step.now", "", "TestO8OpeningFollowerCountsAsAlive"},
	{"O8", policy, "case p.detector.shouldFailOver(g):", "case false:", "TestFailoverAndReturn"},
	{"O8", detector, "d.witnessAgrees(g)", "true", "TestF22SilentLeader"},
	{"O8", policy, "case p.handover.mustCloseItself(g):", "case false:", "TestF22LeaderGivesUp"},
	{"O9", scaler, "return o\n", "return -1\n", "TestO9Split"},
	{"O9", proposer, "at.present[to] == uuid.Nil", "false", "TestO9NewBrokerDoesNotAnswer"},
	{"O10", policy, "case r == nil && p.scaler.shouldDrain(g):", "case false:", "TestO10LeaderNamesNoDecommissioningBroker"},
	{"O10", policy, "case p.scaler.shouldDrain(g):", "case false:", "TestO10OutsiderClosesADecommissioningBrokersRange"},
	{"O10", acceptor, "for i := range closing {", "for i := range closing[:1] {", "TestF6NoJointDecisionOverAClosedOne"},
	{"O10", scaler, "slices.Contains(r.pinned, s.cfg.Self) {", "int(d.Ordinal) < size.N && slices.Contains(r.pinned, s.cfg.Self) {", "TestO10ReleasedByThoseThatLeaveToo"},
	{"O10", scaler, "|| r.size != size ", "", "TestO10ReleasedUnderTheNInForce"},
	{"O11", bootstrapper, "if len(b.probe.ready) == n-1 {", "if true {", "TestF7Genesis"},
	{"O11", bootstrapper, "if p.info.Cluster != uuid.Nil {", "if p.stopping {", "TestO11NoSecondCluster"},
	{"O12", members, "return ok && (r.Disk == m.cfg.Disk || len(g.Replicas) == 1 && m.size.n() == 1)", "return ok && r.Ordinal == m.cfg.Self", "TestF1NewDiskDoesNotVote"},
	{"O12", policy, "case p.followerHasNewDisk(g):", "case false:", "TestF1LeaderNamesTheNewDisk"},
	{"O12", disks, "case info.Start < known.Start || info.Start == known.Start && known.Run != info.Run:", "case info.Start < known.Start:", "TestO12Admit"},
	{"O12", proposer, "ok && !disks.superseded(r)", "ok", "TestO12ReplacedWhileItIsDecided"},
	{"O13", "internal/ownership/history/catchup.go", "if !h.Names(d, o) {", "if false {", "TestO13OnlyReplicasGetTheEnds"},
	{"O13", gossiper, "g.history.Missing(from,", "g.history.Missing(g.cfg.Self,", "TestO13EndsGoToReplicas"},
	{"O13", pruner, "|| !peer.report.truncated ", "", "TestO13EndsAreForgotten"},
	{"O13", gossiper, "!g.history.Pruned(id) })", "false })", "TestO13Digests"},
	{"O13", learner, "h.Attach(&d); ", "", "TestO13PruningKeepsTheChainUsable"},
	{"O14", policy, "if !p.members.hasQuorum(g) ||", "if p.members.liveVoters(g) < len(g.Replicas) ||", "TestO14TwoOfThreeStart"},
	{"O14", runner, "context.WithTimeout(ctx, c.Timeout)", "context.WithCancel(ctx)", "TestO14CallsEnd"},
	{"O15", members, "g.Leader == m.cfg.Self && g.Run == m.cfg.Run && m.votes(g)", "g.Leader == m.cfg.Self && m.votes(g)", "TestF2OneRun"},
	{"O15", follower, "case g.desc.Run != incarnation:", "case false:", "TestP2O15OnlyTheNamedRun"},
	{"O16", planner, "max(next.Version, g.Version+1)", "parents[0].Version + 1", "TestO16JoinIsAboveBoth"},
	{"O16", "internal/ownership/history/validate.go", "|| g.Version != highest+1 && !d.Pruned", "", "TestO16SuccessorsCoverTheClosedRange"},
	{"O16", learner, "h.ValidateRanges(&d); err != nil", "h.ValidateRanges(&d); false", "TestO16Tree"},
	{"O17", members, "superseded >= topology", "superseded > topology", "TestO17AllThatAreLeft"},
	{"O17", recovery, "return r.lost[replica.Disk]", "return r.members.disks.superseded(replica)", "TestO17NotForWhatIsLostLater"},
	{"O17", recovery, "e.End += r.margin", "", "TestO17Recover"},
	{"O18", rpc, "x.req, x.missing.Has", "x.req, pages.All", "TestO18MessagesCarryOnlyWhatDiffers"},
	{"O19", policy, "|| p.members.unwritable ||", "||", "TestO19UnwritableLeaderHandsOverAndReturns"},
	{"O19", handover, "len(writable) >= topology.Majority(len(g.Replicas))", "len(writable) > 0", "TestO19NoHandOverWithoutAWritableMajority"},
	{"O19", proposer, "if p.awaitsWritable(at) {", "if false {", "TestO19AttemptWaitsForAWritablePromise"},
	{"O19", runnerAppend, "return ended", "return ended && failure == nil", "TestO19WriteWaitsForTheHandOver"},
	{"O20", deriver, "Layout: e.Layout, End: end}", "Layout: e.Layout, End: max(end, e.End)}", "TestO20ReplicaCatchesUpAfterItsPeersLeft"},
	{"O20", deriver, "if !ok {\n\t\t\treturn part, false", "if !ok {\n\t\t\tcontinue", "TestO20NothingIsTruncatedWithoutEvidence"},
	{"O20", logBounds, "; !ok || to < end {", "; ok && to < end {", "TestO20SpanEnd"},

	{"P1", groupCommit, "ends[len(ends)-topology.Majority(len(ends))]", "ends[len(ends)-1]", "TestP1NoMajorityNoAcknowledgement"},
	{"P1", groupCommit, "g.lead.stopped = true\n", "l.next = l.durable\n", "TestP1F4AnOffsetIsGivenOnce"},
	{"P1", groupCommit, "c.released = append(c.released, r)", "c.recycle(r)", "TestP1RejectedBatchesInAGroupCommit"},
	{"P2", generation, "next: begin, queued: begin, durable: begin, hw: begin}", "hw: begin}", "TestP2NoHistoryBeforeTheFirstWrite"},
	{"P2", follower, "return nil, wire.ReasonUnknown\n", "return nil, wire.ReasonClosed\n", "TestP2F13UnknownGeneration"},
	{"P3", leaderSend, "if len(m.Rejected) == 0 {", "if true {", "TestP3OnlyContiguousCounts"},
	{"P3", leaderDefer, "f.conn.inflightBytes > 0 && f.conn.inflightBytes+f.deferredBytes > ld.cfg.Window", "false", "TestP3WindowOfAFollower"},
	{"P3", runnerPeers, "return hole.From == e.From", "return false", "TestP3DamageDoesNotStallCatchUp"},
	{"P4", repair, "case r.cfg.Departed(source):", "case false:", "TestP4DamageWithoutACopyIsLost"},
	{"P4", repair, "if departed {", "if departed && false {", "TestP4DamageWithoutACopyIsLost"},
	{"P4", leader, "if b.next <= end.End {", "if true {", "TestP4DecisionResolvesWhatWasInFlight"},
	{"P4", leader, "ld.untruncated.has(a.Log) || l.stale {", "false {", "TestP4LeaderOfAnUntruncatedLog"},
	{"P5", seal, "if s.cfg.FlushOnSeal && !g.flushed {", "if false {", "TestP5SealFlushes"},
	{"P5", groupCommit, "case b.failed && !g.lead.stopped:", "case false:", "TestP1F4AnOffsetIsGivenOnce"},
	{"P6", repair, "for _, gap := range slices.Backward(gaps) {", "for _, gap := range gaps[:0] {", "TestP6RunnerRepairs"},
	{"P6", localLogs, "gap.To > max(begin, h.HighWatermark)", "gap.To > begin", "TestP6CommittedDamageKeepsTheLogEnd"},
	{"P7", proposer, "at.intact = false\n", "return true\n", "TestF21LostEndIsNotDecided"},
	{"P8", proposer, "&adopted, p.leaseExpiry(p.cfg.Lease)", "&adopted, p.now", "TestP8FinishedForAnother"},
	{"P8", leaderHeartbeat, "f.grant(sent)", "f.grant(ld.step.now)", "TestP8F20LeaseCountsFromTheSending"},
	{"P8", leaderSend, "f.grant(fl.sent)", "f.grant(ld.step.now)", "TestP8AckGrantsFromTheSendTime"},
	{"P8", leaderHeartbeat, "f.term.extend(sent,", "f.term.extend(ld.step.now,", "TestP8OnlyGrantedTermsCount"},
	{"P8", lease, "f.g.lead.usesTerms = true", "f.g.lead.usesTerms = false", "TestP8OnlyGrantedTermsCount"},
	{"P8", lease, "later(g.follow.grantedUntil, grantExpiry(fo.step.now, length))", "grantExpiry(fo.step.now, length)", "TestP8PromiseCoversEveryGrant"},
	{"P8", seal, "left := max(0, g.pollsFrom.Sub(s.step.now))", "left := 0 * s.cfg.Lease", "TestP8PromiseReportsLeases"},
	{"P8", leader, "case ld.withoutQuorum(g) > ld.cfg.Lease:", "case false:", "TestP8WithoutAMajorityNothingIsTaken"},
	{"P9", follower, "case w.Base > l.next && w.Base <= l.start:", "case false:", "TestP9StartMoves"},
	{"P9", follower, "if start > l.start {", "if start != l.start {", "TestP9StartOnlyGrows"},
	{"P11", leaderDefer, " || len(f.deferred) >= deferCommits", "", "TestP11DeferredBatchesArrive"},
	{"P11", leaderDefer, "first.inflight.n == 1 && first.latency <= 2*f.latency && ", "", "TestP11StalledReplicaDelaysOneWrite"},
	{"P12", lease, "since.Add(length).UnixNano()", "since.UnixNano()", "TestP12OnlyLaterResponsesConfirm"},
	{"P12", "internal/topics/change.go", "if isRejection(err) || err == nil", "if err == nil", "TestP12UnconfirmedLeaderReportsNoAbsence"},
	{"P12", lease, "v.id != first.id", "false", "TestP12LaterGenerationDoesNotConfirm"},
	{"P12", "internal/topics/change.go", "current != version", "current < version", "TestP12RegainedLeadershipConfirmsNoStaleTopic"},
	{"P13", leaderSession, "case f.inflight.first().sent.After(t.sentAll):", "default:", "TestP13FollowerLagIsMeasuredInTime"},
	{"P13", leaderSession, "f.synced, f.lag = false, followerLag{}", "f.synced = false", "TestP13NewSessionMustCatchUpFirst"},
	{"P15", copies, "if p.acked >= end {", "if max(p.acked, l.hw) >= end {", "TestP15CopiesCountOnlyAcknowledgements"},
	{"P15", "internal/producing/min_insync.go", "return r.await(ctx, end, version, since)", "return nil", "TestP15AcknowledgementNeedsTheRequiredCopies"},
	{"P12", "internal/consuming/cluster.go", "after != before", "after < before", "TestP12ReelectedLeaderReportsNoStaleEnd"},
	{"P14", leaderHeartbeat, "if !g.lead.committed {", "if true {", "TestP14CommitReachesAFollowerThatServesReads"},
	{"P14", follower, "fo.applyMarks(l, w.HighWatermark, w.Start)", "fo.applyMarks(l, h.Next(), w.Start)", "TestP14FollowerLearnsOnlyCommittedOffsets"},
	{"P14", "internal/consuming/follower_fetch.go", "max(start, info.HighWatermark)", "max(start, info.End)", "TestP14FollowerServesOnlyWhatItKnowsToBeCommitted"},
	{"P14", "internal/consuming/follower_fetch.go", "max(info.Start, followed.Start)", "info.Start", "TestP14FollowerServesOnlyWhatItKnowsToBeCommitted"},
	{"P10", idle, " || ends[0] != *e", "", "TestP10OnlyChangedLogsAreExamined"},
	{"P10", idle, "!l.pinned && ", "", "TestP10FailedWriteKeepsALogActive"},

	{"C1", "internal/data/compact_swap.go", "for w.written < w.next {", "for false {", "TestCompactionSurvivesAFaultAtEveryStep"},
	{"C2", "internal/data/compact_schedule.go", " || age.Abs() < p.MinCompactionLag {", " {", "TestCompactionSchedule"},
	{"C2", "internal/data/compact.go", "withoutLost(extents, lost)", "withoutLost(extents, lost[:0])", "TestC2CompactionWorksAroundLostRecords"},
	{"C3", "internal/compaction/cleaner.go", "horizon = min(horizon, peers[o].Expired)", "_ = o", "TestDeletedKeysNeverReturn"},
	{"C4", "internal/data/compact_copies.go", "if c.Cleaned < horizon {", "if false {", "TestStaleCopiesAreDiscarded"},
	{"C4", "internal/data/compact_copies.go", "if c.Target == 0 {", "if true {", "TestStaleCopiesAreDiscarded"},
	{"C5", "internal/compaction/exchange.go", "v == p.Version {", "v == p.Version || known {", "TestC5FormerReplicaLearnsTheHorizonBeforeItServes"},

	{"T1", "internal/topics/replay.go", "if !complete {", "if false {", "TestNewLeaderReadsFirst"},
	{"T2", "internal/topics/validate.go", "if cfg.Over(has).Equal(has) {", "if true {", "TestCreate"},
	{"T3", "internal/topics/entry.go", "case old != nil:", "case false:", "TestApplyIsIdempotent"},
	{"T3", follower, "case TopicUnknown:", "case TopicState(99):", "TestT3UnknownTopic"},
	{"T4", "internal/topics/validate.go", "cmp.Or(t.InitialPartitions, t.Partitions)", "t.Partitions", "TestGrowthKeepsTheLayout"},
	{"T5", "internal/topics/validate.go", "patch.Partitions > t.Partitions", "patch.Partitions > 0", "TestGrowthKeepsTheLayout"},
	{"T5", "internal/producing/idempotent_growth.go", "known < knownPartitions(&t)", "known < 0", "TestKeysWhilePartitionsAreAdded"},
	{"T6", "internal/topics/snapshot.go", "len(members) < s.cfg.Brokers()-1", "len(members) < 0", "TestT6NeededTombstonesStay"},
	{"T6", "internal/topics/snapshot.go", "e.Created.Before(keepBefore)", "keepBefore.IsZero()", "TestT6NeededTombstonesStay"},
	{"T6", "internal/topics/snapshot.go", "if p.unsettled {", "if false {", "TestT6SnapshotKeepsALateChange"},
	{"A15", "internal/restore/plan.go", "return have.Closed() && have.Source == info.Key", "return false && have.Source == info.Key", "TestA15PlanSelectsOneCutAndOverwritesNothing"},
	{"A15", "internal/restore/receiver/receiver.go", " || t.Import.SourceID != want.ID", "", "TestA15OnlyItsOwnTopicsTakeRecords"},
	{"A16", "internal/restore/receiver/receiver.go", "p.Next() < span.From", "false", "TestA16SpanAfterMissingOffsetsWritesNothing"},
	{"A17", "internal/restore/receiver/receiver.go", " || ends[p] < want", " || want < 0", "TestA17IncompleteTopicStaysClosed"},
	{"A17", "internal/restore/run.go", "r.applyGroups, r.openTopics", "r.openTopics, r.applyGroups", "TestA17TopicsStayClosedAfterAFailure"},
	{"A18", "internal/restore/run.go", "l.End + importing.Margin", "l.End + 0*importing.Margin", "TestA18NewRecordsTakeNoOffsetOfTheSource"},
	{"M1", leader, "a.Placed && a.Base != l.next", "a.Placed && a.Base > l.next", "TestM1PlacedAppendNeedsTheNextOffset"},
	{"M2", "internal/importing/importing.go", "next: info.HighWatermark", "next: info.End", "TestM2ResumesAtTheHighWatermark"},
	{"M3", "internal/topology/topic_import.go", "i.State != ImportDone", "i.State == ImportFollowing", "TestM3OnlyAFinishedImportIsOpen"},
	{"M4", "internal/links/batches.go", "h.Transactional() && a.open[h.ProducerID]", "false", "TestM4M5OnlyCommittedBatchesAreImported"},
	{"M5", "internal/links/fetch.go", "f.part.AddKafka(h, batch)", "f.part.AddKafka(h.Covering(h.BaseOffset, h.Next()), batch)", "TestM4M5OnlyCommittedBatchesAreImported"},
	{"M6", "internal/links/fetch.go", " && h.BaseTimestamp == last.BaseTimestamp", "", "TestM6DivergenceStopsTheMirror"},
	{"M7", "internal/links/fetch.go", "h.BaseOffset > f.part.Next() || h.Sparse()", "h.Sparse()", "TestM7LostTombstonesStopTheMirror"},
	{"M8", "internal/links/cutover/cutover.go", "return l.End >= end", "return true", "TestM8M9PromotionWithPausedLeadersAndStaleViews"},
	{"M9", "internal/links/cutover/cutover.go", "return l.Confirmed && (l.View.State", "return (l.View.State", "TestM8M9PromotionWithPausedLeadersAndStaleViews"},
	{"M10", "internal/links/cutover/cutover.go", "draining && !now.Before(p.deadline)", "false", "TestM10PromotionGivesUp"},
	{"M10", "internal/links/cutover/cutover.go", "draining && !p.counted", "false", "TestM10PartitionsAreCountedLast"},
	{"H1", "internal/consuming/poll_collect.go", "if sub.hold(p) != nil {", "if false {", "TestH1HeldRecordsAreNotRedelivered"},
	{"H2", "internal/outbox/target.go", "if blind || from < end {", "if blind {", "TestH2NewLeaderFindsAnOldWrite"},
	{"H2", "internal/outbox/target.go", "err == nil || isUnknown(err)", "err == nil", "TestH2WriteInDoubtIsNotRepeated"},
	{"H3", "internal/consuming/offsets/commit.go", "return 3", "return 0", "TestH3HoldIsRemovedLast"},
	{"H3", "internal/outbox/redo/machine.go", "case m.byKey[t.Key] != t:", "case false:", "TestH3LateHoldsDecideNothing"},
	{"H4", "internal/outbox/redo/machine.go", "journal.Hold(m.log, reply)(", "reply(", "TestH4PendingIsReportedOnlyAfterTheDecisionIsStored"},
	{"K1", "internal/statelog/shard.go", "generation, err := s.cfg.Cluster.Serve(", "generation, err := s.cfg.Cluster.Lead(", "TestK1ServesOnlyWithLeaseAndLog"},
	{"K1", "internal/statelog/shard.go", "AppendIn(ctx, generation,", "AppendIn(ctx, 0,", "TestK1RepeatsWritesInItsGeneration"},
	{"K2", "internal/statelog/journal/journal.go", "j.queuedTo++", "j.queuedTo += 0", "TestK2HoldsResponsesForEarlierRecords"},
	{"K2", "internal/kafkagroups/classic/record.go", "return journal.Hold(m.log, reply)", "return reply", "TestK2ResponsesWaitForTheLog"},
	{"K3", "internal/kafkagroups/classic/group.go", "g.save(now) // before any response", "// before any response", "TestK3GenerationIsNeverReused"},
	{"K4", "internal/kafkagroups/classic/offsets.go", "if !ok || m.cfg.TopicDeleted(o.TopicID)", "if !ok", "TestK4OffsetsEndWithTheirTopic"},
	{"K5", "internal/statelog/shard.go", "received.Before(s.since)", "false", "TestK5RejectsRequestsFromBeforeItsGeneration"},
	{"X2", "internal/txnlog/writes.go", "return w.log.gate.AdmitBatch(p.ProducerID, number)", "return nil", "TestX2MarkerThatOvertakesTheRegistrationFencesTheBatch"},
	{"X3", "internal/txnlog/writes.go", "err == nil && unfinished != m.Number", "unfinished < 0", "TestX3RepeatedMarkerDoesNotEndTheNextTransaction"},
	{"X5", "internal/txnlog/outcomes.go", "o.TxnBounds = l.index.Bounds(info.Start, info.HighWatermark)", "o.TxnBounds = l.index.Bounds(info.Start, info.End)", "TestX5StableOffsetWaitsForTheMarkersQuorum"},
	{"X6", "internal/txnlog/load.go", "= txnstate.Checkpoint{End: start}, start", "= txnstate.Checkpoint{End: start, Open: last.Open}, start", "TestX6MarkerBelowTheLogStartLeavesNothingOpen"},
	{"X2", "internal/txnlog/writes.go", "Registry().Join(ctx, p, logs, add)", "Registry().Unfinished(ctx, p.ProducerID, logs[0])", "TestX2OnlyTheFirstBatchCallsTheCoordinator"},
	{"X6", "internal/txnlog/load.go", "if err == nil {\n\t\ts.install(l, txnstate.NewIndex(c), end, 0)", "if err = nil; true {\n\t\ts.install(l, txnstate.NewIndex(c), end, 0)", "TestX6OnlyTransactionsCreateAnIndex"},
	{"X6", "internal/txnlog/load.go", "index.Lose(next)", "index.Advance(next)", "TestX6LostRecordsNeverTurnAnAbortIntoACommit"},
	{"X7", "internal/txnlog/outcomes.go", "at == r.end || c.From > covered", "at == r.end", "TestX7LostCheckpointFailsTheRead"},
	{"X6", "internal/txnlog/load.go", "err = s.cfg.Store.Sync(ctx, l.indexID, end)", "", "TestX6PowerFailureKeepsTheFirstCheckpoint"},
	{"X7", "internal/txnlog/load.go", "From: at, End: at", "End: at", "TestX7LostIndexFailsTheRead"},
	{"X4", "internal/transactions/producers.go", "m.BeganAfter(id, c.Received)", "false", "TestX4EndThatIsOlderThanTheTransactionIsRejected"},
	{"X8", "internal/txnlog/sweep.go", "|| !txnstate.IsAbandoned(m, unfinished)", "|| txnstate.IsAbandoned(m, unfinished)", "TestX8LeaderAbortsWhatTheCoordinatorHasLost"},
	{"X1", "internal/transactions/txnmachine/requests.go", "m.save(now, e) // before the markers", "defer m.save(now, e)", "TestX1MarkersFollowTheStoredDecision"},
	{"X1", "internal/transactions/txnmachine/machine.go", "m.sendMarkers(e) // again", "", "TestX1MarkersFollowTheStoredDecision"},
	{"X2", "internal/transactions/txnmachine/requests.go", "m.save(now, e) // before any write to p", "", "TestX2ParticipantsAreStored"},
	{"X2", "internal/transactions/registry.go", "err == nil && !joined.Stored", "false", "TestX2DeposedCoordinatorVouchesForNothing"},
	{"X4", "internal/transactions/txnmachine/requests.go", "case claim != e.Producer:", "case claim.Epoch > e.Producer.Epoch:", "TestX4DelayedEndCannotEndTheNextTransaction"},
	{"X4", "internal/transactions/txnmachine/requests.go", "if outcome == Fenced {", "if false {", "TestX4SuccessorFencesForGood"},
	{"X4", "internal/transactions/txnmachine/requests.go", "e.Producer.Epoch == math.MaxInt16", "e.Producer.Epoch == math.MinInt16", "TestX4EpochOverflow"},
	{"X8", "internal/transactions/txnmachine/machine.go", "e.Started = min(e.Started, now.UnixMilli())", "e.Started = now.UnixMilli()", "TestX8TimeoutSurvivesFailover"},
	{"K6", "internal/kafkagroups/consumergroup/group.go", "if mb.target = mb.Assigned; len", "if len", "TestK6TargetsAreBalancedAndSticky"},
	{"K7", "internal/kafkagroups/consumergroup/heartbeat.go", "case r.Epoch < mb.ReportEpoch:", "case false:", "TestK7DelayedReportReleasesNothing"},
	{"K7", "internal/kafkagroups/consumergroup/reconcile.go", "if g.owners[gr.partition] == nil {", "if g.owners[gr.partition] != mb {", "TestK7GrantFollowsRevocation"},
	{"K8", "internal/kafkagroups/consumergroup/reconcile.go", "if released || mb.ReportEpoch", "if released && false || mb.ReportEpoch", "TestK8EveryReleaseChangesTheEpoch"},
	{"K8", "internal/kafkagroups/consumergroup/heartbeat.go", "ok && gr.epoch <= s.Generation", "ok && gr.epoch > 0", "TestK8CommitNeedsAnEpochOfOwnership"},
	{"K9", "internal/kafkagroups/classic/migration.go", ", Owned: sub.owned}", "}", "TestK9ConversionKeepsOwners"},
	{"N1", "internal/transport/kafka/relay_tunnel.go", "for t.pending.Load() > 0 {", "for false {", "TestN1ResponsesKeepTheirOrder"},
	{"N2", "internal/transport/kafka/relay_tunnel.go", "c.stopReading(errTunnelEnded)", "", "TestN2BrokenRelayEndsTheConnection"},
	{"N3", "internal/transport/kafka/relay.go", "r.last = errReconnect", "", "TestN3ProduceDoesNotFollowAnotherLeader"},
	{"N4", "internal/transport/kafka/relay_serve.go", "Origin: origin,", "Origin: core.Origin{Addr: origin.Addr},", "TestN4RelayKeepsTheClientsIdentity"},
	{"N5", "internal/transport/kafka/fetch.go", "a.sessions.close(c.caller.Principal, resp.SessionID)", "", "TestN5MisroutedFetchEndsItsSession"},
	{"X9", "internal/kafkagroups/classic/transactions.go", "open != nil && open.Number <= t.Number", "open != nil", "TestX9MarkerAppliesOrDropsOffsets"},
	{"X9", "internal/kafkagroups/classic/transactions.go", "c.End == txnCommit && !o.Superseded", "c.End == txnCommit", "TestX9LaterCommitWins"},
	{"X9", "internal/kafkagroups/classic/transactions.go", "m.markers.add(now, t)", "", "TestX9CommitAfterItsMarkerIsRejected"},
	{"X10", "internal/committed/committed.go", "err != nil || at >= o.End", "err != nil", "TestX10FilterLeavesOnlyCommittedBatches"},
	{"X10", "internal/committed/committed.go", "return Undecided, err", "return Undecided, nil", "TestX10UnknownOutcomeIsNoCommit"},
	{"X11", "internal/compaction/cleaner.go", "return outcome == committed.Aborted,", "return false,", "TestDeletedKeysNeverReturn"},

	{"A1", "internal/archive/upload.go", "outcome != committed.Committed ||", "outcome == committed.Marker ||", "TestA1ObjectsHoldOnlyCommittedRecords"},
	{"A1", "internal/archive/upload.go", "outcome == committed.Undecided ||", "", "TestA1ObjectsHoldOnlyCommittedRecords"},
	{"A2", "internal/archive/log.go", " && l.cover[i].First <= l.end", "", "TestA2UploadsResumeAtAHole"},
	{"A3", "internal/archive/starts.go", ", lock.removed[log])", ")", "TestA3FirstLogicalStartFollowsRetentionInProgress"},
	{"A4", "internal/archive/starts.go", "archived := l.confirmed", "archived := l.end", "TestA4NothingIsEvictedBeforeItIsListed"},
	{"A4", "internal/archive/starts.go", "archived = l.end", "archived = want", "TestA4PressureEvictsOnlyArchivedRecords"},
	{"A4", "internal/archive/starts.go", "want, err = a.cfg.Logs.MayEvict(", "_, err = a.cfg.Logs.MayEvict(", "TestA4EvictionWaitsForProducerState"},
	{"A5", "internal/archive/read.go", "objects := l.cover[l.search(from):]\n\tl.mu.Unlock()\n\tif len(objects) == 0 || objects[0].First > from {", "objects := l.cover[l.search(from):]\n\tl.mu.Unlock()\n\tif len(objects) == 0 {", "TestA5DamageIsNeverSkipped"},
	{"A5", "internal/archive/object.go", "h.BaseOffset != at ||", "", "TestA5DamageIsNeverSkipped"},
	{"A6", "internal/archive/starts.go", "want = max(want, l.expired(s.Retention, time.Now()))", "want = l.expired(s.Retention, time.Now())", "TestA6RetentionDoesNotWaitForTheStore"},
	{"A7", "internal/archive/delete.go", "min(needs.Start, cut.Logs[l.id].Start)", "needs.Start", "TestA7ObjectsStayForTheOldestBackup"},
	{"A7", "internal/archive/delete.go", "needs.Start); err != nil {", "needs.Start); false {", "TestA7DeposedLeaderDeletesNothing"},
	{"A7", "internal/archive/delete.go", "marked[t.ID] = err == nil", "marked[t.ID] = true", "TestA7DeletedTopicOutlivesItsTombstone"},
	{"A8", "internal/archive/transfer.go", "if last.Next > info.HighWatermark {", "if false {", "TestA8OtherHistoryStopsEviction"},
	{"A8", "internal/archive/transfer.go", " || h.CRC != last.CRC", "", "TestA8OtherHistoryStopsEviction"},
	{"A9", "internal/archive/archiver.go", "return min(want, l.end)", "return want", "TestA9TombstonesStayUntilTheyAreArchived"},
	{"A9", "internal/archive/archiver.go", "a.bounds(log); start < local {", "a.bounds(log); start > local {", "TestA9TombstonesStayAboveEvictedRecords"},
	{"A10", "internal/archive/log.go", "end >= base[0].Base {", "end > 0 {", "TestA10OnlyACompleteBaseReplacesObjects"},
	{"A11", "internal/backup/driver.go", "d.calls.offsets, d.calls.ends}", "d.calls.ends, d.calls.offsets}", "TestA11A12A13A14Model"},
	{"A12", "internal/backup/leader.go", "l.cfg.Gate.CloseUntil(s.paused.Done())", "", "TestA11A12A13A14Model"},
	{"A12", "internal/backup/leader.go", "range l.cfg.Draining {", "range l.cfg.Draining[:0] {", "TestA11A12A13A14Model"},
	{"A12", "internal/backup/packer.go", "outcome != committed.Committed ||", "outcome == committed.Marker ||", "TestA11A12A13A14Model"},
	{"A12", "internal/backup/leader.go", "range open {", "range open[:0] {", "TestA12OpenTransactionsAreUploadedOnce"},
	{"A12", "internal/backup/packer.go", "t.Marker > l.Archived &&", "false &&", "TestA12OpenTransactionsAreUploadedOnce"},
	{"A13", "internal/backup/leader.go", "return err.Error(), nil", "return \"\", nil", "TestA13StuckTransactionMarksTheCut"},
	{"A13", "internal/backup/leader.go", "s.paused == nil || s.paused.Err() != nil", "s.paused == nil", "TestA13ExpiredPauseMarksTheCut"},
	{"A13", "internal/backup/leader.go", "l.cfg.Ring.Confirm(ctx, s.generations), ctx.Err()", "ctx.Err()", "TestA13CutNeedsInformedLeaders"},
	{"A13", "internal/backup/driver.go", "cmp.Or(err, checkInventories(inventories))", "cmp.Or(err)", "TestA13CutNeedsInformedLeaders"},
	{"A13", "internal/backup/leader.go", "return min(want, captured.Stable())", "return want", "TestA13CompactionWaitsForTheUpload"},
	{"A13", "internal/backup/driver.go", "Check: !d.checked", "Check: false", "TestA13AnotherHistoryIsNotInherited"},
	{"A14", "internal/backup/expiry.go", " && !needed[p.Name]", "", "TestA14ExpiryKeepsWhatCutsNeed"},
	{"A14", "internal/backup/expiry.go", "info != consistent", "(info != consistent || true)", "TestA14ExpiryKeepsWhatCutsNeed"},
}
