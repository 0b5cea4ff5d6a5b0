import Apus
import ApusBase
import ApusProtocol
import ApusRuntime
import Testing

@testable import WorkflowTrials

@Suite("Reversible steps, attempts and recorded inputs")
struct ReversibleTests {
    private static let fallback: Sale.Script = { workflow, provider in
        do {
            try await workflow.use("card", of: provider, retry: .never)
        } catch is StepFailure {
            try await workflow.use("wallet", of: provider)
        }
    }

    @Test(
        "W164: with `.retry`, a fallback starts only after the unknown outcome is reversed", arguments: 0..<8)
    func failureIsReversedBeforeItThrows(records: Int) throws {
        let shop = try SagaShop(
            ["card": .losesResponses, "refund": .rejecting], options: ActorOptions(failedRollbacks: .retry),
            Self.fallback)
        try shop.node.run(for: .minutes(5))
        #expect(shop.provider.state.effects.map(\.service) == ["card"])
        #expect(try shop.owed().map { $0["operation"]?.string } == ["card"])
        shop.provider.set([:])
        shop.node.restart(crashingAfter: records)
        try shop.node.run(for: .minutes(5))
        #expect(shop.provider.open.map(\.service) == ["wallet"])
        #expect(try shop.status() == "completed" && shop.owed().isEmpty)
    }

    @Test("A rollback that throws an ActorError is owed while it is retried")
    func actorErrorIsRejection() throws {
        let shop = try SagaShop { workflow, _ in
            try await workflow.reversible("card", input: 1) { (_, _) -> Void in
                throw Unretryable("declined")
            } rollback: { _, _ in
                throw ActorError("closed", "the account is closed")
            }
        }
        #expect(try shop.status() == "retrying" && shop.owed().count == 1)
    }

    @Test("W164: a cancellation without a rollback owes the step that has no result")
    func cancellationOwesUnfinishedStep() throws {
        let shop = try SagaShop(["ship": .losesResponses]) { workflow, provider in
            try await workflow.use("card", of: provider)
            try await workflow.use("ship", of: provider)
        }
        try shop.send(.cancel(rollback: false))
        #expect(try shop.owed().map { $0["operation"]?.string } == ["ship"])
        try shop.send(.recover)
        #expect(shop.provider.open.map(\.service) == ["card"])
    }

    @Test("W164: a result that arrives as its race ends is reversed")
    func unusedResultIsReversed() throws {
        let shop = try SagaShop { workflow, provider in
            let card = Branch<Sale, Int>("card") { try await $0.use("card", of: provider) }
            let wallet = Branch<Sale, Int>("wallet") { try await $0.use("wallet", of: provider) }
            _ = try await workflow.race("either", card, wallet)
        }
        #expect(shop.provider.state.effects.count == 2)
        #expect(shop.provider.balance == 100)
    }

    @Test("A reversed step that was caught does not prevent a recovery, but an uncaught one does")
    func recoveryRespectsReversal() throws {
        let caught = try SagaShop(["card": .rejecting, "mail": .rejecting]) { workflow, provider in
            _ = try? await workflow.use("card", of: provider)
            try await workflow.step("mail", retry: .never) {
                if provider.state.health["mail"] != nil { throw Unretryable("no mailbox") }
            }
        }
        caught.provider.set([:])
        try caught.send(.recover)
        #expect(try caught.status() == "completed")

        let uncaught = try SagaShop(["card": .rejecting]) { try await $0.use("card", of: $1) }
        #expect(throws: ActorError.self) { try uncaught.send(.recover) }
    }

    @Test(
        "A step becomes reversible in place, with its key",
        arguments: [SagaProvider.Health.up, .losesResponses])
    func releasedStepMoves(health: SagaProvider.Health) throws {
        let shop = try SagaShop(["card": health]) { workflow, provider in
            if provider.state.isDeployed {
                try await workflow.use("card", of: provider)
            } else {
                try await workflow.reversible("card", input: SagaProvider.Request(order: "lamp")) {
                    value, attempt in
                    try await provider.perform("card", value, key: attempt.idempotencyKey)
                } rollback: { _, _ in
                }
            }
            try await workflow.idle()
        }
        shop.deploy()
        try shop.node.run(for: .minutes(21))
        try shop.send(.cancel(rollback: true))
        #expect(try shop.status() == "cancelled")
        #expect(shop.provider.state.effects.count == 1 && shop.provider.balance == 0)
    }

    @Test(
        "A remote step's rollback receives the input of its job", arguments: [SagaProvider.Health.up, .hangs])
    func remoteRollbackUsesRecordedInput(health: SagaProvider.Health) throws {
        let shop = try SagaShop(["card": health]) { workflow, provider in
            _ = try await workflow.chargeRemotely(provider)
            try await workflow.idle()
        }
        try shop.work()
        shop.deploy { $0.price = 120 }
        try shop.send(.cancel(rollback: true))
        #expect(Array(shop.provider.state.reversed.values) == [100])
        #expect(shop.provider.state.effects.count == 1 && shop.provider.balance == 0)
    }

    @Test("W164: removing an unfinished reversible step from the code leaves its rollback owed")
    func removedStepIsOwed() throws {
        let shop = try SagaShop(["card": .losesResponses]) { workflow, provider in
            if provider.state.isDeployed {
                try await workflow.removed("card", was: .step)
            } else {
                try await workflow.use("card", of: provider)
            }
        }
        shop.deploy()
        try shop.node.run(for: .minutes(21))
        #expect(try shop.status() == "completed")
        #expect(try shop.owed().map { $0["operation"]?.string } == ["card"])
    }

    // MARK: Attempts

    /// The first release fails inside the attempt, which it compensates only if `rollsBack` says so.
    private static func throwing(rollsBack: @escaping @Sendable (SagaProvider) -> Bool) -> Sale.Script {
        { workflow, provider in
            do {
                _ = try await workflow.attempt("first", rollback: rollsBack(provider)) { scope in
                    try await scope.use("card", of: provider)
                    if provider.state.price == 100 { throw ActorError("sold_out", "nothing is left") }
                    try await scope.use("ship", of: provider)
                }
            } catch is ActorError {
                try await workflow.use("wallet", of: provider)
            }
            try await workflow.idle()
        }
    }

    @Test("W44: an attempt is compensated before any error leaves it")
    func attemptCompensatesEveryError() throws {
        let shop = try SagaShop([:], Self.throwing { _ in true })
        #expect(shop.provider.open.map(\.service) == ["wallet"])
    }

    @Test("An attempt that ended without its rollbacks replays as it was recorded")
    func recordedAttemptIsNotCompensated() throws {
        let shop = try SagaShop([:], Self.throwing { $0.state.isDeployed })
        shop.deploy()
        try shop.send(.pause(reason: ""))
        try shop.send(.resume)
        #expect(try shop.status() == "waiting")
        #expect(shop.provider.open.map(\.service) == ["card", "wallet"])
    }

    @Test(
        "Changed code cannot continue an attempt that is rolled back",
        arguments: [SagaProvider.Health.up, .busy])
    func reversedAttemptCannotContinue(refunds: SagaProvider.Health) throws {
        let shop = try SagaShop(["refund": refunds], Self.throwing { _ in true })
        shop.deploy { $0.price = 120 }
        try shop.send(.pause(reason: ""))
        try shop.send(.resume)
        #expect(try shop.status() == "stalled")
        #expect(!shop.provider.state.effects.contains { $0.service == "ship" })
    }

    // MARK: Inputs

    /// Encodes a new nonce each time. It is not `Equatable`.
    private struct Sealed: Codable {
        let cents: Int

        init(_ cents: Int) { self.cents = cents }

        init(from decoder: any Decoder) throws {
            let parts = try [Int](from: decoder)
            cents = parts[0] ^ parts[1]
        }

        func encode(to encoder: any Encoder) throws {
            let nonce = Int.random(in: 0..<(1 << 50))
            try [nonce, nonce ^ cents].encode(to: encoder)
        }
    }

    @Test(
        "W160: only a changed value stalls a step whose input has a random encoding", arguments: [100, 120])
    func randomEncodingDoesNotStall(price: Int) throws {
        let shop = try SagaShop { workflow, provider in
            try await workflow.step("send", input: ["price": [Sealed(provider.state.price)]]) { _ in }
            try await workflow.idle()
        }
        shop.deploy { $0.price = price }
        try shop.send(.pause(reason: ""))
        try shop.send(.resume)
        #expect(try shop.status() == (price == 100 ? "waiting" : "stalled"))
    }
}
