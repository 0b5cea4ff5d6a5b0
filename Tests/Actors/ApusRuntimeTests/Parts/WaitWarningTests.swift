import Apus
import ApusBase
import ApusProtocol
import Testing

@testable import WorkflowTrials

private struct Permit: DurableActor {
    struct State: DurableState { var attempts = 0 }
    struct Actions: Declarations {
        let waitUnnamed = AsyncAction<[Bool], NoOutput> { context, outcomes in
            for isMet in outcomes { _ = try await context.wait(within: .zero) { _ in isMet } }
            try await context.turn { $0.state.attempts += 1 }
        }
        let waitNamed = AsyncAction<[Bool], NoOutput> { context, outcomes in
            for (index, isMet) in outcomes.enumerated() {
                _ = try await context.wait("\(index)", within: .zero) { _ in isMet }
            }
            try await context.turn { $0.state.attempts += 1 }
        }
        /// The retry reaches the turn before the wait, as concurrent tasks can.
        let swap = AsyncAction<NoInput, NoOutput> { context, _ in
            let isRetry: Bool = try await context.state.attempts > 0
            if isRetry { try await context.turn("audit") { $0.state.attempts += 1 } }
            _ = try await context.wait(within: .zero) { _ in false }
            if isRetry { return }
            try await context.turn("audit") { $0.state.attempts += 1 }
            _ = try await context.wait("forever", within: .seconds(30)) { _ in false }
        }
    }
}

private struct Permits: Registry {
    var edition: Edition?
    let permit = Permit()
}

@Suite("Warnings about unnamed waits that a retry can confuse")
struct WaitWarningTests {
    private static let path = "permit/a"

    @Test(
        "With the edition, a turn that records different outcomes by their order warns",
        arguments: [[true, false], [false, true], [true, true], [false]], ["waitUnnamed", "waitNamed"])
    func differentOutcomesWarn(outcomes: [Bool], action: String) throws {
        let node = try SteppedNode(Permits(edition: .v1))
        try node.perform(.action(action, input: Payload("\(outcomes)")), on: Self.path)
        let isAmbiguous: Bool = action == "waitUnnamed" && Set(outcomes).count == 2
        #expect(node.logLines(with: "different outcomes").count == (isAmbiguous ? 1 : 0))
    }

    @Test("A retry that ignores a recorded outcome warns", arguments: [nil, Edition.v1])
    func ignoredOutcomeWarns(edition: Edition?) throws {
        let node = try SteppedNode(Permits(edition: edition))
        try node.submit(.action("swap", input: .null), to: Self.path)
        try node.run()
        #expect(node.logLines(with: "evaluated a wait again").isEmpty)
        node.restart()
        try node.run()
        #expect(node.logLines(with: "evaluated a wait again").count == 1)
    }
}
