import Apus
import ApusCLI
import NIOHTTP1

/// Tests workflows that produce data just below or above a limit, followed by a crash. A run above a limit
/// may stall, but must complete once its data is smaller and an operator recovers it.
struct RunLimits: Feature {
    enum Limit: String, Codable, CaseIterable {
        case stateInTurn, stateInCommit, ephemeralResults, loopResult, reply
        /// The total size of the messages that a rewind returns to their queue.
        case rewoundMessages
        /// The limit on running child runs, which must not count children that have ended.
        case endedChildren
    }

    enum Operation: Codable {
        case run(Limit, isAbove: Bool)
        case emptyChild
    }

    /// A mock service that is used only as a switch: in `rejecting` mode, the workflow produces oversized
    /// values.
    private static let oversizeService = "oversized"

    static var usage: FeatureUsage { .expensive }
    static var targets: [String] { [ActorKeys.deployment] }

    static func randomOperation(_ dice: inout Dice) -> Operation {
        .run(dice.pick(Limit.allCases), isAbove: !dice.oneIn(4))
    }

    func perform(_ operation: Operation, on target: TestActor) async throws {
        guard case .run(let limit, let isAbove) = operation else { return }
        let actor = target.world.actor("large")
        let deployment = target.deployment
        deployment.services.set(isAbove ? .rejecting : .normal, for: Self.oversizeService)
        try await actor.create(Self.self, operation)
        if limit == .reply {
            _ = try await actor.post("queues/questions", #"{"body":1,"wait":true,"timeoutMs":0}"#)
        } else if limit == .rewoundMessages {
            try await rewindMessages(isAbove ? 290 : 100, actor)
        }
        try await deployment.settle()
        try await deployment.crashAndRestart()
        try await refresh(actor)
        if isAbove, actor.status == "stalled", limit != .endedChildren, limit != .rewoundMessages {
            deployment.services.set(.normal, for: Self.oversizeService)
            try await actor.sendCommand("recover")
            try await refresh(actor)
        }
        try verify(actor.status == "completed", "a run at the limit \(limit) can complete", actor.runSummary)
        try await actor.destroy()
    }

    private func refresh(_ actor: TestActor) async throws {
        try await actor.deployment.settle()
        try await actor.world.refreshDescriptions(of: [actor.key])
    }

    private func rewindMessages(_ count: Int, _ actor: TestActor) async throws {
        for _ in 0..<count { _ = try await actor.post("queues/texts", #"{"body":"\#(filler(60_000))"}"#) }
        _ = try await actor.post("queues/signals", #"{"body":true}"#)
        try await actor.deployment.settle()
        let response = try await actor.sendCommand("rewind", #"{"step":"import"}"#)
        try verify(response.didChange, "a rewind of many messages succeeds", "\(response)")
        _ = try await actor.post("queues/signals", #"{"body":true}"#)
        try await refresh(actor)
        try verify(
            actor.list(Self.name).reduce(0, +) == 2 * count, "a rewind returns all messages",
            "\(count) messages were taken in batches of \(actor.list(Self.name))")
    }

    static func run(
        _ operation: Operation, _ workflow: inout Workflow<Subject>, _ services: ServiceClient
    ) async throws -> Int {
        guard case .run(let limit, let isAbove) = operation else { return 0 }
        let size: @Sendable (_ below: Int, _ above: Int) -> Int = {
            services.services.mode(of: oversizeService) == .rejecting ? $1 : $0
        }
        switch limit {
        case .stateInTurn:
            try await workflow.turn("grow") { $0.state.padding = filler(size(1_040_000, 1_060_000)) }
        case .stateInCommit:
            let _: Int = try await workflow.step("grow") { () async throws -> Int in
                1
            } commit: { (turn: inout Turn<Subject>, _: Int) in
                turn.state.padding = filler(size(1_040_000, 1_060_000))
            }
        case .ephemeralResults:
            for page in 0..<5 {
                let _: String = try await workflow.step("page-\(page)", ephemeral: true) {
                    filler(size(1_000_000, 3_500_000))
                }
            }
        case .loopResult:
            let _: String = try await workflow.loop("collect") {
                (_: inout Workflow<Subject>) async throws -> LoopStep<String> in
                .done(filler(size(3_000_000, 17_000_000)))
            }
        case .reply:
            let question = try await workflow.next("question", from: \.questions)
            try await question.complete(filler(size(200_000, 17_000_000)))
        case .rewoundMessages: try await importMessages(isAbove ? 290 : 100, &workflow)
        case .endedChildren: try await startChildren(isAbove ? 1_005 : 50, &workflow)
        }
        return 1
    }

    private static func importMessages(_ count: Int, _ workflow: inout Workflow<Subject>) async throws {
        _ = try await workflow.next("begin", from: \.signals)
        let _: Int = try await workflow.loop("import", state: 0) {
            (loop: inout Workflow<Subject>, total: inout Int) async throws -> LoopStep<Int> in
            let taken = try await loop.batch("batch", from: \.texts, upTo: 50).count
            try await loop.turn("count") { $0.append(taken, to: name) }
            total += taken
            return total < count ? .again : .done(total)
        }
        _ = try await workflow.next("end", from: \.signals)
    }

    private static func startChildren(_ count: Int, _ workflow: inout Workflow<Subject>) async throws {
        let input = try Call(Self.self, .emptyChild)
        let _: Int = try await workflow.loop("children", state: 0) {
            (loop: inout Workflow<Subject>, number: inout Int) async throws -> LoopStep<Int> in
            try await loop.start(
                "start", \Program.subject, "brief-\(number)", input: input, endOfParent: .cancels)
            number += 1
            return number < count ? .again : .done(number)
        }
    }
}
