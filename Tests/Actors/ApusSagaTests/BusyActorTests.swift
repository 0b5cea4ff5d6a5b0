import Apus
import ApusBase
import ApusProtocol
import Testing

@testable import WorkflowTrials

@Suite("Commands on an actor in slow turns")
struct BusyActorTests {
    /// The order of ready jobs is random, so each test repeats its command.
    private static let repetitions: Int = 8

    @Test("W159: a restarted run ignores the outcome of its closed execution", arguments: [false, true])
    func restartIgnoresOldOutcome(throwsError: Bool) throws {
        let billing = try Billing { workflow, _ in
            try await workflow.countDelivery()
            do {
                try await workflow.idle()
            } catch {
                if throwsError { throw Unretryable("not confirmed") }
            }
        }
        billing.node.followCommandsWithSlowTurns()
        for count in 1...Self.repetitions {
            try billing.send(.restart())
            try #require(try billing.status == "waiting")
            #expect(try billing.state("deliveries") == count + 1)
        }
    }

    @Test("W159: a rollback begins only after the replay has registered it", arguments: [false, true])
    func rollbackAwaitsReplay(cancels: Bool) throws {
        let billing = try Billing { workflow, service in
            try await workflow.charge(service)
            try await workflow.withDeadline("limit", in: .days(1)) { try await $0.idle() }
        }
        billing.node.followCommandsWithSlowTurns()
        for _ in 0..<Self.repetitions {
            if cancels {
                try billing.send(.cancel(rollback: true))
                try #require(try billing.status == "cancelled")
            }
            try billing.send(.restart(), .rollback)
            // The status belongs to the branch that waits first.
            let status: String? = try billing.status
            try #require(status == "waiting" || status == "sleeping", "\(status ?? "")")
        }
        #expect(billing.refunds == Array(repeating: true, count: Self.repetitions) + [false])
    }
}
