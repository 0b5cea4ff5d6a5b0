#if SYSTEM_TIER
import Apus
import ApusBase
import ApusProtocol
import ApusRuntime
import ApusServer
import ApusStorage
import Foundation
import Logging
import Synchronization
import TestSupport
import TestTiers
import Testing

@testable import ApusBackup
@testable import ApusCLI

/// Records the idempotency keys of each payment's attempts.
private final class Bank: Sendable {
    let keys: Mutex<[Int: Set<String>]> = Mutex([:])
    let isDown: Mutex<Bool> = Mutex(false)

    var paidTwice: [Int] { keys.withLock { $0.filter { $0.value.count > 1 }.keys.sorted() } }

    func pay(_ payment: Int, key: String) async throws {
        keys.withLock { _ = $0[payment, default: []].insert(key) }
        while isDown.withLock({ $0 }) { try await Task.sleep(for: .milliseconds(5)) }
    }
}

private struct Payer: DurableActor {
    struct State: DurableState { var paid: [Int] = [] }
    struct Queues: Declarations { let payments = Queue<Int>() }
    struct Actions: Declarations {
        let paid = Query<[Int]> { $0.state.paid }
        let remind = Action<NoInput, NoOutput> { (_, _) -> Void in }
        let plan = Action<NoInput, NoOutput> { (turn, _) -> Void in
            turn.schedule(after: .seconds(3_600)) { $0.remind() }
        }
    }

    let bank: Bank

    func run(_ workflow: inout Workflow<Self>) async throws {
        try await workflow.consume("payments", from: \.payments) { [bank] scope, message in
            let payment: Int = message.body
            try await scope.step("pay") { (attempt: StepAttempt) in
                try await bank.pay(payment, key: attempt.idempotencyKey)
            }
            try await scope.turn("note") { $0.state.paid.append(payment) }
        }
    }
}

private struct Supervisor: DurableActor {
    func run(_ workflow: inout Workflow<Self>) async throws {
        try await workflow.start("start", \Payroll.payer, "child", endOfParent: .cancels)
        try await workflow.awaitRun("await", \Payroll.payer, "child")
    }
}

private struct Payroll: Registry {
    var payer = Payer(bank: Bank())
    let supervisor = Supervisor()
}

@Suite("The effects of restoring an actor that has changed", .systemTier, .timeLimit(.minutes(5)))
final class RestoreReviewTests {
    private let directory = NSTemporaryDirectory() + "apus-review-\(UUID())"
    private let bank = Bank()
    private var address: ActorAddress
    private let node: Node

    init() async throws {
        address = try #require(ActorAddress(path: "payer/a"))
        node = try await Node.start(
            Payroll(payer: Payer(bank: bank)),
            configuration: NodeConfiguration(
                dataDirectory: directory, port: 0, settings: HostSettings(stepStopTimeout: .zero)),
            logger: Logger(label: "test") { _ in SwiftLogNoOpLogHandler() }
        ) { Issue.record($0) }
    }

    deinit { try? FileManager.default.removeItem(atPath: directory) }

    private var connection: NodeConnection {
        NodeConnection(NodeLocation(host: "127.0.0.1", port: node.port))
    }

    private var restore: ActorRestore {
        ActorRestore(
            address: address, node: connection, folder: BackupFolder(path: directory + "/backups"),
            operatorName: "ann")
    }

    @discardableResult
    private func perform(_ operation: ActorRequest.Operation) async throws -> ActorReply {
        try await node.host.perform(ActorRequest(target: address, operation: operation))
    }

    private func describe() async throws -> ActorDocument {
        try connection.decode(from: await connection.perform(.describe, on: address))
    }

    private func backUp() async throws -> ActorImage {
        var restore = restore
        let name = try await BackupRun(from: connection, to: restore.folder, rate: nil).run().name
        return try await restore.image(in: restore.folder.restorePoint(named: name))
    }

    private func waitUntilPaid(_ payment: Int) async throws {
        try await waitUntil("payment \(payment)") {
            guard case .output(let paid) = try await perform(.action("paid", input: .null)) else {
                return false
            }
            return try JSONDecoder().decode([Int].self, from: Data(paid.bytes)).contains(payment)
        }
    }

    private func pay(_ payment: Int) async throws {
        try await perform(.send(queue: "payments", body: Payload("\(payment)")))
        try await waitUntilPaid(payment)
    }

    /// Sends payments during an outage, and waits until the first has reached the bank.
    private func block(_ payments: ClosedRange<Int>) async throws {
        bank.isDown.withLock { $0 = true }
        for payment in payments { try await perform(.send(queue: "payments", body: Payload("\(payment)"))) }
        try await waitUntil("an attempt") { bank.keys.withLock { $0[payments.lowerBound] != nil } }
    }

    private func review(_ image: ActorImage, isUndo: Bool = false) async throws -> RestoreReview {
        await RestoreReview(
            restoring: image, to: address, isUndo: isUndo,
            followsRestore: try await restore.hasFinishedRestore(), at: connection)
    }

    /// Restores the image, and checks that exactly the predicted payments get a second key.
    private func expectNewKeys(
        for expected: [Int], restoring image: ActorImage, isUndo: Bool = false, through last: Int
    ) async throws {
        let current: CurrentRun = try connection.decode(
            from: await connection.fetchHistory(address, .savedRun))
        let predicted = RepeatedMessages(restoring: image, over: current, isUndo: isUndo).withNewKeys
        #expect(predicted.map { Int(Payload($0.body).text) } == expected)
        let warnings: [String] = try await review(image, isUndo: isUndo).warnings
        #expect(warnings.contains { $0.contains("new idempotency keys") } == !expected.isEmpty)
        _ = try await restore.apply(image, from: "then", isUndo: isUndo)
        bank.isDown.withLock { $0 = false }
        try await waitUntilPaid(last)
        #expect(bank.paidTwice == expected)
    }

    @Test(
        "The review names the messages that a restore and its undo repeat under new keys",
        arguments: [false, true], [3, 30])
    func newKeysArePredicted(losesMessage: Bool, last: Int) async throws {
        try await pay(0)
        var image = try await backUp()
        try await pay(1)
        if !losesMessage { image = try await backUp() }
        try await block(2...last)
        try await expectNewKeys(for: losesMessage ? [2] : [], restoring: image, through: last)
        try await expectNewKeys(
            for: losesMessage ? Array(2...last) : [], restoring: restore.replacedImage(), isUndo: true,
            through: last)
        try await node.stop()
    }

    @Test("The messages that were waiting in a backup keep their keys, and the review names none")
    func backlogKeepsItsKeys() async throws {
        try await block(1...5)
        let image = try await backUp()
        bank.isDown.withLock { $0 = false }
        for payment in 6...30 { try await pay(payment) }
        try await expectNewKeys(for: [], restoring: image, through: 5)
        try await node.stop()
    }

    @Test("A paused run stays paused after a restore and its undo", arguments: [false, true])
    func pauseIsPreserved(isStepInBackup: Bool) async throws {
        try await pay(0)
        var image = try await backUp()
        try await block(1...1)
        if isStepInBackup { image = try await backUp() }
        try await perform(.steer(Steering(.pause(reason: "fraud"), by: "ada")))
        bank.isDown.withLock { $0 = false }
        #expect(try await restore.apply(image, from: "then") == false)
        var actor: ActorDocument = try await describe()
        #expect(actor.run?.status == .paused)
        #expect(actor.run?.reason == "paused by ada: fraud")
        #expect(try await perform(.action("paid", input: .null)) == .output(Payload("[0]")))
        try await perform(.steer(Steering(.resume)))
        try await waitUntilPaid(1)

        _ = try await restore.apply(image, from: "then")
        try await perform(.steer(Steering(.pause(reason: ""))))
        _ = try await restore.apply(restore.replacedImage(), from: "before", isUndo: true)
        actor = try await describe()
        #expect(actor.run?.status == .paused)
        #expect(bank.paidTwice.isEmpty)
        try await node.stop()
    }

    @Test("The review names a paused schedule that the restore resumes")
    func resumedScheduleIsNamed() async throws {
        try await perform(.action("plan", input: .null))
        let image = try await backUp()
        let name: String = try #require(try await describe().schedules?.first?.name)
        try await perform(.steer(.pauseSchedule(name: name)))
        #expect(try await review(image).warnings == ["these paused schedules will fire again: \(name)"])
        #expect(try await review(backUp()).warnings.isEmpty)
        try await node.stop()
    }

    @Test("The review warns of a second restore and of a second undo")
    func limitOfUndoIsReported() async throws {
        try await pay(0)
        let image = try await backUp()
        #expect(try await review(image).warnings.isEmpty)
        _ = try await restore.apply(image, from: "then")
        #expect(try await review(image).warnings.first?.contains("will no longer reach") == true)
        let replaced = try await restore.replacedImage()
        #expect(try await review(replaced, isUndo: true).warnings.isEmpty)
        _ = try await restore.apply(replaced, from: RestoreReview.undoSource, isUndo: true)
        #expect(try await review(image).warnings.isEmpty)
        let second = try await review(restore.replacedImage(), isUndo: true)
        #expect(second.revertsUndo)
        #expect(second.warnings.first?.contains("reapplies the restore") == true)
        try await node.stop()
    }

    @Test("The review of a parent names its deleted child")
    func missingChildIsNamed() async throws {
        address = try #require(ActorAddress(path: "supervisor/a"))
        let child = try #require(ActorAddress(path: "payer/child"))
        try await perform(.getOrCreate(input: nil))
        try await waitUntil("the child") { try await backUp().run?.children.isEmpty == false }
        let image = try await backUp()
        #expect(try await review(image).warnings.isEmpty)
        try await perform(.destroy)
        _ = try await node.host.perform(ActorRequest(target: child, operation: .destroy))
        let warnings: [String] = try await review(image).warnings
        #expect(warnings.count == 1)
        #expect(warnings.first?.contains("do not exist: payer/child; restore those first") == true)
        try await node.stop()
    }
}
#endif
