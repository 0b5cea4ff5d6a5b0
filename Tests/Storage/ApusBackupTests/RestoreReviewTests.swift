#if SYSTEM_TIER
import Apus
import ApusActorCore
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
    /// The names of the operations that fail permanently.
    let rejected: Mutex<Set<String>> = Mutex([])

    var paidTwice: [Int] { keys.withLock { $0.filter { $0.value.count > 1 }.keys.sorted() } }

    func pay(_ payment: Int, key: String) async throws {
        keys.withLock { _ = $0[payment, default: []].insert(key) }
        while isDown.withLock({ $0 }) { try await Task.sleep(for: .milliseconds(5)) }
    }

    func check(_ operation: String) throws {
        if rejected.withLock({ $0.contains(operation) }) { throw Unretryable("\(operation) is rejected") }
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

/// Refunds a payment if its shipment fails.
private struct Shipper: DurableActor {
    struct State: DurableState { var paid: [Int] = [] }
    struct Queues: Declarations { let payments = Queue<Int>(attempts: 1) }
    struct Actions: Declarations { let paid = Query<[Int]> { $0.state.paid } }

    let bank: Bank

    func run(_ workflow: inout Workflow<Self>) async throws {
        try await workflow.consume("payments", from: \.payments) { [bank] scope, message in
            let payment: Int = message.body
            try await scope.reversible("charge", input: payment) { _, _ in
                true
            } rollback: { _, _ in
                try bank.check("refund")
            }
            try await scope.step("ship") { (attempt: StepAttempt) in
                try await bank.pay(payment, key: attempt.idempotencyKey)
                try bank.check("ship")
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
    var shipper = Shipper(bank: Bank())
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
            Payroll(payer: Payer(bank: bank), shipper: Shipper(bank: bank)),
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

    private func expectWarning(
        _ text: String, restoring image: ActorImage, sourceLocation: SourceLocation = #_sourceLocation
    ) async throws {
        let warnings: [String] = try await review(image).warnings
        #expect(warnings.contains { $0.contains(text) }, "\(warnings)", sourceLocation: sourceLocation)
    }

    /// Ends the outage with a rejection of the shipment, and returns the resulting dead letter.
    private func failShipment() async throws -> QueuedMessage {
        bank.rejected.withLock { _ = $0.insert("ship") }
        bank.isDown.withLock { $0 = false }
        try await waitUntil("a dead letter") { try await !currentRun().queuedMessages.isEmpty }
        bank.rejected.withLock { _ = $0.remove("ship") }
        return try #require(try await currentRun().queuedMessages.first)
    }

    private func currentRun() async throws -> CurrentRun {
        try connection.decode(from: await connection.fetchHistory(address, .savedRun))
    }

    /// Restores the image, and checks that exactly the predicted payments get a second key.
    /// - Parameter unknown: The payments that the history has pruned, and whose keys no later digest proves.
    private func expectNewKeys(
        for expected: [Int], unknown: [Int] = [], restoring image: ActorImage, isUndo: Bool = false,
        through last: Int
    ) async throws {
        let predicted = RepeatedMessages(restoring: image, over: try await currentRun())
        let known: [Int] = expected.filter { !unknown.contains($0) }
        #expect(predicted.withNewKeys.map { Int(Payload($0.body).text) } == known)
        #expect(predicted.withUnknownKeys.map { Int(Payload($0.body).text) } == unknown)
        let warnings: [String] = try await review(image, isUndo: isUndo).warnings
        #expect(warnings.contains { $0.contains("new idempotency keys") } == !known.isEmpty)
        #expect(warnings.contains { $0.contains("under new keys (messages") } == !unknown.isEmpty)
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
            for: losesMessage ? Array(2...last) : [],
            unknown: losesMessage && last == 30 ? Array(2...10) : [],
            restoring: restore.replacedImage(), isUndo: true, through: last)
        try await node.stop()
    }

    @Test("The messages that were waiting in a backup keep their keys, which a pruned history cannot show")
    func backlogKeepsItsKeys() async throws {
        try await block(1...5)
        let image = try await backUp()
        bank.isDown.withLock { $0 = false }
        for payment in 6...30 { try await pay(payment) }
        try await expectNewKeys(for: [], unknown: Array(1...5), restoring: image, through: 5)
        try await node.stop()
    }

    @Test("The review names a rollback that has run since the backup", arguments: [false, true])
    func laterRollbackIsNamed(isChargeInBackup: Bool) async throws {
        address = try #require(ActorAddress(path: "shipper/a"))
        try await pay(0)
        var image = try await backUp()
        try await block(1...1)
        if isChargeInBackup { image = try await backUp() }
        _ = try await failShipment()
        try await expectWarning("rolled back since the copy was made: payments/#1/", restoring: image)
        #expect(try await review(backUp()).warnings == [])
        try await node.stop()
    }

    @Test("The review names an owed rollback that the restore discards, and one that it brings back")
    func owedRollbackIsNamed() async throws {
        address = try #require(ActorAddress(path: "shipper/a"))
        try await pay(0)
        let before = try await backUp()
        bank.rejected.withLock { $0 = ["refund", "ship"] }
        try await perform(.send(queue: "payments", body: Payload("1")))
        try await waitUntil("an owed rollback") { try await currentRun().record?.owedRollbackCount == 1 }
        try await expectWarning("discards the unfinished rollbacks of payments/#1/", restoring: before)
        let owing = try await backUp()
        #expect(try await review(owing).warnings.allSatisfy { !$0.contains("rollbacks of") })

        bank.rejected.withLock { $0 = [] }
        try await perform(.steer(Steering(.recover)))
        try await waitUntil("the refund") { try await currentRun().record?.owedRollbackCount == 0 }
        try await expectWarning("will be owed again", restoring: owing)
        try await node.stop()
    }

    @Test("The review names a dead letter that has been redelivered since the backup")
    func returningDeadLetterIsNamed() async throws {
        address = try #require(ActorAddress(path: "shipper/a"))
        try await block(1...1)
        let letter: QueuedMessage = try await failShipment()
        let image = try await backUp()
        try await pay(2)
        #expect(try await review(image).warnings.allSatisfy { !$0.contains("dead letters") })
        try await perform(.steer(Steering(.redeliver(queue: letter.queue))))
        try await waitUntilPaid(1)
        try await expectWarning("dead letters return: \(letter.number) in payments:failed", restoring: image)
        try await node.stop()
    }

    @Test("The review warns that a new message can get the keys of a reverted one")
    func reusedKeysAreReported() async throws {
        try await pay(0)
        let image = try await backUp()
        try await pay(1)
        try await expectWarning("a new message with the same body", restoring: image)
        _ = try await restore.apply(image, from: "then")
        try await pay(1)
        #expect(bank.paidTwice.isEmpty)
        try await node.stop()
    }

    @Test(
        "The review is never silent about a run that has changed",
        arguments: ["has continued", "does not exist", "has pruned", "was restarted", "earlier restore"])
    func changeIsReported(_ change: String) async throws {
        try await block(1...2)
        let image = try await backUp()
        bank.isDown.withLock { $0 = false }
        try await waitUntilPaid(2)
        switch change {
        case "does not exist": try await perform(.destroy)
        case "has pruned": for payment in 3...30 { try await pay(payment) }
        case "was restarted": try await perform(.steer(Steering(.restart())))
        case "earlier restore": _ = try await restore.apply(image, from: "then")
        default: break
        }
        try await expectWarning(change == "has continued" ? change : "cannot list", restoring: image)
        try await expectWarning(change, restoring: image)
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

    @Test("The review reports a pause that a restore or an undo brings back", arguments: [false, true])
    func returningPauseIsReported(isUndo: Bool) async throws {
        try await pay(0)
        try await perform(.steer(Steering(.pause(reason: "fraud"), by: "ada")))
        var image = try await backUp()
        #expect(try await review(image).warnings.isEmpty)
        if isUndo {
            _ = try await restore.apply(image, from: "then")
            image = try await restore.replacedImage()
        }
        try await perform(.steer(Steering(.resume)))
        let review: RestoreReview = try await review(image, isUndo: isUndo)
        #expect(review.warnings.contains { $0.contains("will be paused again (paused by ada: fraud)") })
        #expect(image.summary.contains("  run       paused"))
        _ = try await restore.apply(image, from: "then", isUndo: isUndo)
        #expect(try await describe().run?.status == .paused)
        #expect(await review.describePause()?.contains("apus runs resume") == true)
        try await node.stop()
    }

    @Test("The review names a schedule that the restore pauses again")
    func pausedScheduleIsNamed() async throws {
        try await perform(.action("plan", input: .null))
        let name: String = try #require(try await describe().schedules?.first?.name)
        try await perform(.steer(.pauseSchedule(name: name)))
        let image = try await backUp()
        try await perform(.steer(.resumeSchedule(name: name)))
        try await expectWarning("these schedules will be paused again: \(name)", restoring: image)
        try await node.stop()
    }

    @Test("The review names a message that was removed after the backup")
    func removedMessageIsNamed() async throws {
        let delay = MessageOptions(delayMillis: 3_600_000)
        try await perform(.send(queue: "payments", body: Payload("1"), options: delay))
        let image = try await backUp()
        #expect(try await review(image).warnings.isEmpty)
        let number: UInt64 = try #require(try await currentRun().queuedMessages.first?.number)
        try await perform(.steer(Steering(.purge(queue: "payments"))))
        try await expectWarning("will be queued again: \(number) in payments", restoring: image)
        try await node.stop()
    }

    /// Restores the actor from a new backup after deleting it, and stores a blob.
    private func restoreDeletedActorAndStoreBlob() async throws -> BlobRequest {
        try await pay(0)
        let image = try await backUp()
        try await perform(.destroy)
        _ = try await restore.apply(image, from: "then")
        var part = BlobWrite(
            id: String(repeating: "a", count: 32), name: nil, contentType: nil, from: .trusted)
        part.advance(to: [1, 2, 3], isLast: true)
        try await perform(.blob(.write(part)))
        return .get(id: part.id)
    }

    @Test("The review of an undo that destroys the actor names the command that saves its blobs")
    func destroyedBlobsAreReported() async throws {
        let read: BlobRequest = try await restoreDeletedActorAndStoreBlob()
        let empty = try await restore.replacedImage()
        let review: RestoreReview = try await review(empty, isUndo: true)
        #expect(review.warnings.contains { $0.contains("blobs") && $0.contains("apus backup create") })
        let result: [String] = await review.describeResult(isParked: false)
        #expect(result.first == "payer/a was destroyed; its last restore is reverted")
        #expect(result.last?.contains("blobs") == true)

        var later = restore
        let name: String = try await BackupRun(from: connection, to: later.folder, rate: nil).run().name
        _ = try await restore.apply(empty, from: RestoreReview.undoSource, isUndo: true)
        #expect(try await self.review(empty, isUndo: true).warnings.isEmpty)
        let image = try await later.image(in: later.folder.restorePoint(named: name))
        _ = try await later.apply(image, from: "later")
        try await perform(.blob(read))
        try await node.stop()
    }

    @Test(
        "The review of an undo reports missing blobs exactly if the actor was deleted in the meantime",
        arguments: ["kept", "deleted", "created again", "undone"])
    func missingBlobsAreReported(change: String) async throws {
        let read: BlobRequest = try await restoreDeletedActorAndStoreBlob()
        if change == "undone" {
            _ = try await restore.apply(restore.replacedImage(), from: RestoreReview.undoSource, isUndo: true)
        } else {
            _ = try await restore.apply(backUp(), from: "then")
            if change != "kept" { try await perform(.destroy) }
            if change == "created again" { try await perform(.getOrCreate(input: nil)) }
        }
        let image = try await restore.replacedImage()
        let review: RestoreReview = try await review(image, isUndo: true)
        _ = try await restore.apply(image, from: RestoreReview.undoSource, isUndo: true)
        let isLost: Bool = (try? await perform(.blob(read))) == nil
        #expect(isLost == (change != "kept"))
        #expect(review.warnings.contains { $0.contains("without its blobs") } == isLost)
        #expect(await review.describeResult(isParked: false).last?.contains("blobs") == isLost)
        try await node.stop()
    }

    @Test("An undo that was interrupted after it destroyed the actor can be repeated and reverted")
    func interruptedDestructionCanBeReverted() async throws {
        _ = try await restoreDeletedActorAndStoreBlob()
        try await pay(1)
        let status: StatusDocument = try await connection.fetch(NodeAPI.status.request())
        let images = ReplacedImages(
            of: address, cluster: status.cluster, timeline: status.timeline, folder: restore.folder)
        try await images.save(backUp(), isUndo: true, staysParked: false)
        try await perform(.destroy)
        for _ in 0..<2 {
            _ = try await restore.apply(restore.replacedImage(), from: RestoreReview.undoSource, isUndo: true)
        }
        #expect(try await perform(.action("paid", input: .null)) == .output(Payload("[0,1]")))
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
        #expect(try await review(image).warnings.last?.contains("will no longer reach") == true)
        let replaced = try await restore.replacedImage()
        #expect(try await review(replaced, isUndo: true).warnings.isEmpty)
        _ = try await restore.apply(replaced, from: RestoreReview.undoSource, isUndo: true)
        let afterUndo: [String] = try await review(image).warnings
        #expect(afterUndo.map { $0.contains("an earlier restore has replaced its history") } == [true])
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
        let destruction: [String] = try await review(ActorImage(), isUndo: true).warnings
        #expect(destruction.contains { $0.contains("payer/child") })
        try await perform(.destroy)
        _ = try await node.host.perform(ActorRequest(target: child, operation: .destroy))
        let warnings: [String] = try await review(image).warnings
        #expect(warnings.count == 2)
        #expect(warnings.first?.contains("its children's effects were not compared") == true)
        #expect(warnings.last?.contains("do not exist: payer/child; restore those first") == true)
        try await node.stop()
    }
}
#endif
