package rules

// These faults break the rules for the acknowledgements and commits of native consumer groups.
func init() {
	faults = append(faults, []fault{
		{"D1", "internal/consuming/members/transfer.go", "if complete {", "if true {", "TestAnAnswerThatWasCutOffIsDeliveredAgain"},
		{"P18", "internal/producing/writes.go", "key := w.orderKey(0, ordered)", "key := w.orderKey(0, false)", "TestP18OrderSurvivesFaults"},
		{"P18", "internal/producing/writes_batches.go", "return blocksSuccessors(w.err)", "return false", "TestP18BatchesKeepTheOrderOfEachKey"},
		{"P23", "internal/producing/idempotent_forward.go", "c.leaderRecords.reserve(", "c.leaderBatches.reserve(", "TestP23RecordsAndBatchesHaveSeparatePools"},
		{"P23", "internal/producing/deliver.go", "pl.rejectQueuedInbound()", "", "TestP23LeaderChangeClosesNoCircle"},
		{"D2", "internal/consuming/deliveries/response.go", "if !d.isCurrent() {", "if false {", "TestD2AckDoesNotUndoASeek"},
		{"D3", "internal/consuming/leader/commit.go", "err = cm.cfg.Store.Flush(ctx, logs)", "", "TestManualCommitsAreDurable"},
		{"D4", "internal/consuming/members/implicit_mode.go", " && !ses.Explicit.Load()", "", "TestExplicitModeCommitsOnlyByName"},
		{"D4", "internal/consuming/members/implicit_mode.go", "core.CallerFrom(ctx).ImplicitAcks && ", "", "TestPollWithoutAckIsRejectedWhileAResponseIsOpen"},
		{"D5", "internal/consuming/members/transfer.go", " && (t.conn == conn || t.conn == nil || t.conn.Received())", "", "TestAnAnswerThatNobodyReadIsDeliveredAgain"},
		{"D6", "internal/consuming/coordinator.go", "if !needsExplicitMode(&q.PollRequest) {", "if true {", "TestExplicitModeNeverDegrades"},
		{"D7", "internal/consuming/deliveries/transitions.go", "if c.isSettled() {", "if true {", "TestD7HandoverWaitsForTheOpenResponse"},
		{"D7", "internal/consuming/proxy/fanout.go", "f.releaseAtFormerLeaders(ctx, peers)", "", "TestD7UnseenResponseDoesNotDelayAHandover"},
		{"T9", "internal/consuming/keyorder/round.go", "if !finished[records] {", "if false && !finished[records] {", "TestT9UnknownIsNotFinished"},
		{"T9", "internal/consuming/keyorder/round.go", "if isConfirmed {", "if isConfirmed || true {", "TestT9NewLeaderConfirmsItsView"},
		{"T9", "internal/consuming/keyorder/gate.go", "found && known.scope == current", "found && known.grownTo == current.grownTo", "TestT9LimitsEndWithTheirScope"},
		{"T9", "internal/consuming/keyorder/round.go", "if !g.isHeld(state) {", "if true {", "TestT9HoldLastsUntilItsReleaseOrDeadline"},
	}...)
}
