package rules

// These faults delete records that are still needed, or keep those that must go.
func init() {
	const guard = "internal/views/retention/guard.go"
	faults = append(faults, []fault{
		{"P21", guard, "g.Leads(log) && ", "", "TestP21OnlyAnInformedLeaderDeletes"},
		{"P21", guard, "g.Topics.HasCaughtUp(t.Name)", "(g.Topics.HasCaughtUp(t.Name) || true)", "TestP21OnlyAnInformedLeaderDeletes"},
		{"P21", guard, "{byRetention, g.unreadRecords},", "", "TestP21GroupsKeepUnreadRecords"},
		{"P21", guard, "{ofTombstones, g.unreadTombstones},", "", "TestP21GroupsKeepUnreadRecords"},
		{"P17", guard, "{byRetention, g.sharedKeys},", "", "TestP17SharedKeysKeepRecords"},
		{"P17", guard, "if r.tooLarge { ", "if false { ", "TestP17SharedKeysKeepRecords"},
		{"Q10", guard, "g.Retries(r.log, r.want)", "r.want", "TestRetriesAndJobsKeepRecords"},
		{"Q10", guard, "g.Jobs(r.log, r.want)", "r.want", "TestRetriesAndJobsKeepRecords"},
		{"P21", guard, "{byRetention, g.idempotencyKeys},", "", "TestP21UnsavedIdempotencyKeysKeepRecords"},
		{"P21", guard, "r.tooLarge && loaded", "r.tooLarge && (loaded || true)", "TestP21UnsavedIdempotencyKeysKeepRecords"},
		{"P21", guard, "if g.IsFull(", "if false && g.IsFull(", "TestP21UnsavedIdempotencyKeysKeepRecords"},
		{"X11", guard, "{byCompaction, g.transactions},", "", "TestX11TransactionsKeepRecords"},
		{"X11", guard, "return 0, err", "return limit, err", "TestX11TransactionsKeepRecords"},
		{"A13", guard, "{byCompaction, g.cuts},", "", "TestA13CutsKeepRecords"},
		{"A9", guard, "{ofTombstones, g.archive},", "", "TestA9ArchiveKeepsTombstones"},
		{"A3", guard, "!g.MayRetain(log, 0)", "!g.MayRetain(log, 0) && false", "TestA3StoreLeavesALogicalStartToTheArchiver"},
		{"A3", guard, "!g.MayRetain(log, limit)", "!g.MayRetain(log, limit) && false", "TestA3StoreLeavesALogicalStartToTheArchiver"},
		{"C2", guard, "h.Idempotent() || ", "", "TestC2IdempotentBatchesArePinned"},
	}...)

	const round = "internal/metadata/clusterretention/round.go"
	const catalog = "internal/metadata/topics/retention.go"
	const restore = "internal/archive/restore/retention.go"
	faults = append(faults, []fault{
		{"T11", round, "allExplicit := r.heardAll()", "allExplicit := true", "TestT11OnlyAllBrokersShorten"},
		{"T11", round, "allExplicit = false", "", "TestT11MissingSettingChangesNothing"},
		{"T11", round, "hasValue = true", "", "TestT11MissingSettingChangesNothing"},
		{"T11", round, "case r.listsUnknown(name):", "case false:", "TestT11UpgradeWithoutAValueKeepsEverything"},
		{"T11", round, "witnesses >= topology.Majority(len(r.replicas))", "witnesses >= 1", "TestT11PartialViewConfirmsNothing"},
		{"T11", catalog, "retention = noRetention", "_ = noRetention", "TestT11UnconfirmedDefaultsDeleteNothing"},
		{"T11", "internal/archive/backup/expiry.go", "if !confirmed {", "if !confirmed && false {", "TestT11UnconfirmedRetentionKeepsCuts"},
		{"A22", catalog, "if isImported &&", "if false && isImported &&", "TestA22ImportedRecordsAgeFromTheImport"},
		{"A22", restore, "case target[name] >= source[name]:", "case true:", "TestA22TopicsKeepTheLongerRetention"},
		{"A22", restore, "if largest <= t.maxBytes {", "if true {", "TestA22ExceededLimitsAreRaised"},
	}...)
}
