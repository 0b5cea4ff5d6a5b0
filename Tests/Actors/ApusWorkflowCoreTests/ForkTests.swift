import ApusWorkflowCore
import Testing

@Suite("Branches of joins and races")
struct ForkTests {
    struct Row: Sendable, CustomTestStringConvertible {
        var name: String
        var branchCount = 3
        var rule: Fork.Rule
        var limit: Int?
        /// The effects that are expected when the fork starts.
        var initialEffects: [Fork.Effect]
        var branchEndings: [(branch: Int, outcome: BranchOutcome, effects: [Fork.Effect])] = []
        var testDescription: String { name }
    }

    static let done = BranchOutcome.completed(value: [0x31])
    static let failed = BranchOutcome.failed(FailureRecord(type: "E", message: "no"))

    static let rows: [Row] = [
        Row(name: "a join of nothing", branchCount: 0, rule: .all(failFast: false), initialEffects: [.end]),
        Row(name: "a race of nothing", branchCount: 0, rule: .first, initialEffects: [.end]),
        Row(
            name: "a join", rule: .all(failFast: false), initialEffects: [.begin(0), .begin(1), .begin(2)],
            branchEndings: [(2, done, []), (0, failed, []), (1, done, [.end])]),
        Row(
            name: "a join of at most two", rule: .all(failFast: false), limit: 2,
            initialEffects: [.begin(0), .begin(1)],
            branchEndings: [(1, done, [.begin(2)]), (0, done, []), (2, done, [.end])]),
        Row(
            name: "one after the other", rule: .all(failFast: false), limit: 0, initialEffects: [.begin(0)],
            branchEndings: [(0, failed, [.begin(1)]), (1, done, [.begin(2)]), (2, done, [.end])]),
        Row(
            name: "a join that fails fast", rule: .all(failFast: true), limit: 2,
            initialEffects: [.begin(0), .begin(1)],
            branchEndings: [(0, done, [.begin(2)]), (2, failed, [.end])]),
        Row(
            name: "a race", rule: .first, initialEffects: [.begin(0), .begin(1), .begin(2)],
            branchEndings: [(1, failed, []), (2, done, [.end])]),
        Row(
            name: "a race without a winner", branchCount: 2, rule: .first,
            initialEffects: [.begin(0), .begin(1)],
            branchEndings: [(1, failed, []), (0, failed, [.end])]),
    ]

    @Test("W41 W42: branches start and the fork ends according to its rule and limit", arguments: rows)
    func forkFollowsRuleAndLimit(row: Row) {
        var fork = Fork(branches: row.branchCount, rule: row.rule, limit: row.limit)
        #expect(fork.begin() == row.initialEffects)
        for (branch, outcome, effects) in row.branchEndings {
            #expect(fork.finishBranch(branch, outcome) == effects)
            #expect(fork.outcomes[branch] == outcome)
        }
    }

    private static let step = HistoryOperation.step(
        .completed(value: []), attempts: 1, log: AttemptLog(), startedAt: 1)

    @Test("W1 W8: each branch has its own operation order and time")
    func branchesHaveOwnOrderAndTime() throws {
        var core = WorkflowCore(startedAt: 5)
        let join = try core.visit(.name("j"), kind: .join, in: .root).node
        let (a, b) = (try core.enter(branch: "a", of: join), try core.enter(branch: "b", of: join))
        var entries: [HistoryEntry] = []
        for (time, scope, name) in [(10, a, "1"), (20, b, "1"), (30, a, "2")] {
            let node = try core.visit(.name(name), kind: .step, in: scope).node
            entries.append(core.record(Self.step, at: node, time: UInt64(time)))
        }
        #expect(entries.map(\.path.description) == ["j/a/1", "j/b/1", "j/a/2"])
        #expect([a, b, .root].map { core.replayTime(in: $0) } == [30, 20, 5])

        // Replay the history, and run branch b first this time.
        var next = WorkflowCore(startedAt: 5)
        for entry in entries { next.restore(entry) }
        let again = try next.visit(.name("j"), kind: .join, in: .root)
        #expect(again.recorded == nil)
        let second = try next.enter(branch: "b", of: again.node)
        #expect(try next.visit(.name("1"), kind: .step, in: second).recorded == Self.step)
        #expect(next.replayTime(in: second) == 20)
        #expect(try next.visit(.name("2"), kind: .step, in: second).recorded == nil, "b continues")
        let first = try next.enter(branch: "a", of: again.node)
        #expect(next.replayTime(in: first) == 5)
        #expect(throws: Divergence.self, "a has more") { try next.leave(first) }
        #expect(throws: Divergence.self) { try next.enter(branch: "a", of: again.node) }
        #expect(throws: Divergence.self) { try next.enter(branch: "", of: again.node) }
    }

    @Test("W42 W7: ending a race closes its branches, including unvisited operations")
    func endingRaceClosesBranches() throws {
        var core = WorkflowCore(startedAt: 0)
        let race = try core.visit(.name("r"), kind: .race, in: .root).node
        let (a, b) = (try core.enter(branch: "a", of: race), try core.enter(branch: "b", of: race))
        let inner = try core.visit(.name("inner"), kind: .join, in: b).node
        let deep = try core.enter(branch: "deep", of: inner)
        let step = try core.visit(.name("s"), kind: .step, in: deep).node
        let entry = core.record(Self.step, at: step, time: 7)
        #expect([race, a, b, inner, deep, step].allSatisfy { core.isOpen($0) })
        #expect(core.openScopes(in: b) == [b, inner, deep])
        core.end(race)
        #expect([a, b, inner, deep, step].allSatisfy { !core.isOpen($0) })
        #expect(core.isOpen(race) && core.isOpen(.root))
        let end = core.record(
            .race([
                BranchRecord(name: "a", outcome: Self.done), BranchRecord(name: "b", outcome: .cancelled),
            ]), at: race, time: 9)

        var next = WorkflowCore(startedAt: 0)
        for entry in [entry, end] { next.restore(entry) }
        let (node, recorded) = try next.visit(.name("r"), kind: .race, in: .root)
        #expect(recorded == end.operation)
        next.end(node)
        try next.leaveRun()
        #expect(!next.isReplaying)
    }

    @Test("W7: the kind of a scope without an entry is inferred from its children")
    func scopeKindIsInferred() throws {
        for (path, kind, others) in [
            (
                [PathComponent.name("x"), .name("a"), .name("s")], OperationKind.join,
                [.race, .join, .attempt]
            ),
            ([.name("x"), .iteration(0), .name("s")], .loop, [OperationKind.loop]),
        ] {
            for asked in OperationKind.allCases where asked != .completion {
                var core = WorkflowCore(startedAt: 0)
                core.restore(
                    HistoryEntry(
                        sequence: 1, path: HistoryPath(path), recordedAt: 1, operation: Self.step))
                if others.contains(asked) {
                    #expect(try core.visit(.name("x"), kind: asked, in: .root).recorded == nil)
                } else {
                    #expect(
                        throws: Divergence(
                            path: HistoryPath([.name("x")]), reason: .kind(recorded: kind, asked: asked))
                    ) { try core.visit(.name("x"), kind: asked, in: .root) }
                }
            }
        }
    }

    @Test("W13: each branch keeps its crash count until it makes progress")
    func branchesKeepOwnCrashCount() throws {
        var core = WorkflowCore(startedAt: 0)
        core.setCrashCount(2)
        let join = try core.visit(.name("j"), kind: .join, in: .root).node
        let (a, b) = (try core.enter(branch: "a", of: join), try core.enter(branch: "b", of: join))
        let step = try core.visit(.name("s"), kind: .step, in: a).node
        #expect(core.crashCount(at: step) == 2)
        _ = core.record(Self.step, at: step, time: 1)
        #expect(core.crashCount(at: step) == 0)
        #expect(core.crashCount(at: b) == 2)
        core.resetCrashCount(at: b)
        #expect(core.crashCount(at: b) == 0)
    }

    @Test("W40: the nodes of a pruned iteration stay invalid after their indexes are reused")
    func prunedNodesStayInvalid() throws {
        var core = WorkflowCore(startedAt: 0)
        let loop = try core.visit(.name("l"), kind: .loop, in: .root).node
        let old = core.enter(iteration: 0, of: loop)
        let race = try core.visit(.name("r"), kind: .race, in: old).node
        let branch = try core.enter(branch: "a", of: race)
        core.end(race)
        _ = core.prune(loop, before: 1)
        for number in UInt64(1)..<5 { _ = core.enter(iteration: number, of: loop) }
        #expect([old, race, branch].allSatisfy { !core.isOpen($0) })
    }
}
