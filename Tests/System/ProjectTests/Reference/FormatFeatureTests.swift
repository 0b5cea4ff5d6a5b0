import ApusBase
import Testing

@Suite("The manual agrees with the table of format features")
struct FormatFeatureTests {
    private static let internalsPage: String = "docs/internals/formats.md"
    private static let referencePage: String = "docs/reference/format-versions.md"

    /// The words with which the reference page lists each feature that users can observe.
    private static let phrases: [FormatFeature: String] = [
        .accessTokens: "access tokens",
        .runManagement: "run management",
        .versionedStorage: "Databases, schedules",
        .streams: "Streams",
        .agents: "agents",
        .connections: "connections",
        .search: "search",
        .retention: "retention",
        .limits: "limits",
        .queueRequests: "`workflow.request`",
        .blobs: "Blobs",
        .stateMigrations: "state migrations",
        .callsFromTurns: "calls from turns",
        .extendedLimits: "several rates or limits for one step",
        .requestOptions: "requests with options",
        .attentionFilter: "the `attention` filter",
        .conditionalDeletion: "conditional deletion",
        .remoteSteps: "Remote steps",
        .slowNodes: "moving away from slow nodes",
        .setAsideFilter: "the filter `setAsideValues`",
        .pageChecksums: "Page checksums",
        .limitedRemoteSteps: "`limit:` on remote steps",
        .conditionWaits: "`workflow.wait`",
        .pagedHistories: "paged histories",
        .undeliveredMessages: "resending or discarding undelivered messages",
        .stepInputs: "Recording the inputs of steps",
        .commitRecovery: "recovering a failed `commit:`",
        .cancelledRunRecovery: "the rollback of a cancelled run",
        .defaultDeadLetters: "default dead-letter queues",
        .undeliveredTransfers: "keeping the undelivered messages of a destroyed sender",
        .targetGroups: "grouping by `target`",
        .pagedQueues: "queues on disk",
        .queuePurges: "purging a queue",
        .stepSettlement: "`runs fail`, `runs complete`",
        .messageSkips: "`queues skip`",
        .correctedRedelivery: "`redeliver --body`",
        .stepLogs: "storing step logs",
        .deadLetterErrors: "the errors of dead letters",
        .owedRollbacks: "owed rollbacks",
        .commandOptions: "`--rollback` on `restart` and `rewind`",
        .acceptedInputs: "`--accept-inputs`",
        .callArguments: "recording the arguments of compensated calls",
        .rollbackCalls: "awaiting the calls of a rollback",
        .stopRecords: "recording commit positions at a stop",
        .uncertainTails: "uncertain tails",
        .numericFingerprints: "every spelling of a number",
        .scheduleStatuses: "pausing and running schedules",
        .extendedAttention: "the filters `failedSchedule` and `fullQueue`",
        .recoveryPreviews: "`recover --preview`",
        .advice: "advice from a command's plan",
        .childRollbacks: "`start(rollback:)`",
        .rollbackCompletion: "`complete` for the commit of an owed rollback",
        .errorValues: "`cause(as:)`",
        .savedMapChecksums: "reporting the saved map",
        .keyFilter: "the filter `key` in a cluster",
        .exports: "reports and exports",
        .holds: "held copies",
        .closedProblems: "Closing a failed run",
        .compensatedChildren: "closed children",
        .slowReplicasLeave: "do not wait for a slow replica",
        .prunedRollbacks: "the rollbacks that a loop has pruned",
        .generatedValueCounts: "recording generated values",
        .recordedActionWaits: "recording the waits of actions",
        .restoreShares: "restoring in shares",
    ]

    private var versions: [String] { (1...FormatVersion.current.rawValue).map { String($0) } }

    /// Returns the cells of the table in a section, without the table's header.
    private func rows(under heading: String, in path: String) throws -> [[String]] {
        let lines: [String] = try SourceText(root: Repository.root, path: path).lines
        let section = lines.drop { $0 != heading }.dropFirst().prefix { !$0.hasPrefix("## ") }
        return section.filter { $0.hasPrefix("|") }.dropFirst(2).map { line -> [String] in
            line.split(separator: "|").map { $0.split(separator: " ").joined(separator: " ") }
        }
    }

    @Test("The formats page lists exactly the features of each version")
    func formatsPageListsEveryFeature() throws {
        var listed: Set<String> = []
        for row in try rows(under: "## Features", in: Self.internalsPage) {
            for name in row[1].split(whereSeparator: { ", `".contains($0) }) {
                listed.insert("\(name) in version \(row[0])")
            }
        }
        let declared = Set<String>(FormatFeature.allCases.map { "\($0) in version \($0.firstVersion)" })
        #expect(declared.subtracting(listed).isEmpty, "add these features to the page")
        #expect(listed.subtracting(declared).isEmpty, "the code does not declare these features")
    }

    @Test("The formats page has a section for each version")
    func formatsPageHasEveryVersion() throws {
        let prefix: String = "## Format version "
        let lines: [String] = try SourceText(root: Repository.root, path: Self.internalsPage).lines
        let found: [String] = lines.filter { $0.hasPrefix(prefix) }.map { String($0.dropFirst(prefix.count)) }
        #expect(found == versions)
    }

    @Test("The reference page lists each version, and each visible feature under its first version")
    func referencePageListsVisibleFeatures() throws {
        let table: [[String]] = try rows(under: "## Versions and features", in: Self.referencePage)
        let found: [String] = table.map { $0[1] }
        try #require(found == versions)
        for (feature, phrase) in Self.phrases {
            let text: String = table[Int(feature.firstVersion.rawValue) - 1][2]
            #expect(text.containsBytes(of: phrase), "version \(feature.firstVersion) lacks \(feature)")
        }
    }
}
