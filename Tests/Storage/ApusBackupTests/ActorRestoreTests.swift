#if SYSTEM_TIER
import Apus
import ApusBase
import ApusProtocol
import ApusRuntime
import ApusServer
import ApusStorage
import Foundation
import Logging
import TestSupport
import TestTiers
import Testing

@testable import ApusBackup
@testable import ApusCLI

private struct Ledger: DurableActor {
    struct State: DurableState { var notes: [String] = [] }
    struct Queues: Declarations { let entries = CompletableQueue<Int, String>(), unread = Queue<Int>() }
    struct Actions: Declarations { let notes = Query<Int> { $0.state.notes.count } }
    var migrations: [SQL] { ["CREATE TABLE entry(body BLOB)"] }

    func run(_ workflow: inout Workflow<Self>) async throws {
        let name = "\(workflow.uuid())"
        try await workflow.loop("entries") { loop in
            let entry = try await loop.next("wait", from: \.entries)
            try await loop.turn("keep") { turn in
                turn.state.notes.append(String(repeating: "n", count: 3_000))
                _ = try turn.db.execute("INSERT INTO entry VALUES(randomblob(\(entry.body)))")
            }
            if entry.body == 0 { _ = try await loop.next("hold", from: \.unread) }
            if entry.body == 1 { for name in ["a", "b"] { _ = try await loop.next(name, from: \.unread) } }
            try await entry.complete(name)
        }
    }
}

/// An actor whose run ends after the first message.
private struct Meter: DurableActor {
    struct State: DurableState { var ticks = 0 }
    struct Queues: Declarations { let stop = Queue<Int>() }
    struct Actions: Declarations {
        let tick = AsyncAction<NoInput, NoOutput> { (context, _) -> Void in
            try await context.turn { $0.state.ticks += 1 }
        }
        let plan = Action<NoInput, NoOutput> { (turn, _) -> Void in turn.schedule(after: .zero) { $0.tick() }
        }
        let tickAndWait = AsyncAction<NoInput, NoOutput> { context in
            try await context.turn { $0.state.ticks += 1 }
            _ = try await context.wait(within: .seconds(50)) { $0.ticks > 1 }
        }
        let planWait = Action<NoInput, NoOutput> { turn in turn.schedule(after: .zero) { $0.tickAndWait() } }
        let ticks = Query<Int> { $0.state.ticks }
    }

    func run(_ workflow: inout Workflow<Self>) async throws {
        _ = try await workflow.next("stop", from: \.stop)
    }
}

/// Receives a bid in a `race` branch, and fails if the bid is negative.
private struct Sale: DurableActor {
    struct Queues: Declarations {
        let bids = Queue<Int>(deadLetter: "refused"), refused = Queue<Int>(), close = Queue<Int>()
    }

    func run(_ workflow: inout Workflow<Self>) async throws {
        _ = try await workflow.next("open", from: \.close)
        _ = try await workflow.race(
            "race",
            Branch<Self, Int>("bid") { branch in
                let bid = try await branch.next("take", from: \.bids).body
                if bid < 0 { throw ActorError("refused", "the bid is negative") }
                return bid
            })
        _ = try await workflow.next("close", from: \.close)
    }
}

private struct RestoreKinds: Registry {
    let sale = Sale()
    let ledger = Ledger()
    let meter = Meter()
}

@Suite("Restoring one actor", .systemTier, .timeLimit(.minutes(5)))
final class ActorRestoreTests {
    private let scratchDirectory = NSTemporaryDirectory() + "apus-restore-\(UUID())"
    private var address: ActorAddress
    private var node: Node

    init() async throws {
        address = try #require(ActorAddress(path: "ledger/a"))
        node = try await Self.start(scratchDirectory)
    }

    deinit { try? FileManager.default.removeItem(atPath: scratchDirectory) }

    private static func start(_ directory: String) async throws -> Node {
        try await Node.start(
            RestoreKinds(), configuration: NodeConfiguration(dataDirectory: directory, port: 0),
            logger: Logger(label: "test") { _ in SwiftLogNoOpLogHandler() }
        ) { Issue.record($0) }
    }

    private var restore: ActorRestore {
        ActorRestore(
            address: address, node: NodeConnection(NodeLocation(host: "127.0.0.1", port: node.port)),
            folder: BackupFolder(path: scratchDirectory + "/backups"), operatorName: "ann")
    }

    @discardableResult
    private func performRequest(
        _ operation: ActorRequest.Operation, key: String? = nil
    ) async throws -> ActorReply {
        try await node.host.perform(
            ActorRequest(target: address, operation: operation, identity: key.map { .key($0) }))
    }

    @discardableResult
    private func addLedgerEntry(bytes: Int = 10, key: String? = nil) async throws -> ActorReply {
        try await performRequest(
            .request(queue: "entries", body: Payload("\(bytes)"), timeoutMillis: nil), key: key)
    }

    private func backUp() async throws -> ActorImage {
        var restore = restore
        return try await restore.image(
            in: restore.folder.restorePoint(
                named: BackupRun(from: restore.node, to: restore.folder, rate: nil).run().name))
    }

    private func noteCount() async throws -> Int? {
        guard case .output(let output) = try await performRequest(.action("notes", input: .null)) else {
            return nil
        }
        return Int(output.text)
    }

    @Test("A restore can be undone")
    func aRestoreCanBeUndone() async throws {
        for _ in 0..<3 { try await addLedgerEntry(bytes: 800_000) }
        try await performRequest(.send(queue: "unread", body: Payload("1")))
        let image = try await backUp()
        let before = try await restore.node.downloadDatabase(of: address)
        try await addLedgerEntry(bytes: 100_000, key: "later")
        try await performRequest(.send(queue: "unread", body: Payload("2")))
        let after = try await restore.node.downloadDatabase(of: address)
        #expect(try await restore.apply(image, from: "then") == false)
        try await addLedgerEntry(bytes: 100_000, key: "later")
        #expect(try await noteCount() == 3)
        #expect(try await restore.node.downloadDatabase(of: address).hashValue == before.hashValue)
        #expect(try await backUp().items.count { $0.space == .message } == 2)
        _ = try await restore.apply(restore.replacedImage(), from: "before")
        #expect(try await restore.node.downloadDatabase(of: address).hashValue == after.hashValue)
        try await addLedgerEntry()
        #expect(try await noteCount() == 5)
        try await node.stop()
    }

    @Test("W8: a destroyed actor is restored with the same run", arguments: [nil, "remembered"])
    func destroyedActorIsRestored(key: String?) async throws {
        let name = try await addLedgerEntry(key: key)
        let image = try await backUp()
        try await performRequest(.destroy)
        _ = try await restore.apply(image, from: "then")
        #expect(try await addLedgerEntry() == name)
        #expect(try await noteCount() == 2)
        _ = try await restore.apply(restore.replacedImage(), from: "before")
        await #expect(throws: ActorError.notFound(address)) { try await self.performRequest(.describe) }
        try await node.stop()
    }

    @Test("A partial restore is hidden and can be repeated")
    func aPartialRestoreIsHiddenAndCanBeRepeated() async throws {
        try await addLedgerEntry()
        let image = try await backUp()
        try await addLedgerEntry()
        func refusal(_ command: Steering.Command) async -> String? {
            do { try await performRequest(.steer(Steering(command))) } catch {
                return (error as? ActorError)?.code
            }
            return nil
        }
        let pieces = image.chunks.map { Data($0.encoded()).base64EncodedString() }
        #expect(await refusal(.restore(piece: pieces[0], source: "a")) == "not_restorable")
        #expect(await refusal(.park(reason: "")) == nil)
        #expect(await refusal(.restore(piece: "AQE=", source: "a")) == "not_restorable")
        #expect(await refusal(.restore(piece: pieces[0], source: "a")) == nil)
        try await node.stop()
        node = try await Self.start(scratchDirectory)
        #expect(await refusal(.release) == "half_restored")
        let failure = await #expect(throws: OperatorFailure.self) { try await self.backUp() }
        #expect("\(String(describing: failure))".contains("only partly restored"))
        #expect(await refusal(.restore(piece: pieces[1], source: "b")) == "not_restorable")
        _ = try await restore.apply(image, from: "then")
        #expect(try await noteCount() == 1)
        try await node.stop()
    }

    @Test("W31: a later message that was taken and not completed is delivered again")
    func uncompletedMessageIsRedelivered() async throws {
        let name = try await addLedgerEntry()
        let image = try await backUp()
        try await performRequest(
            .request(queue: "entries", body: Payload("0"), timeoutMillis: 0), key: "held")
        while try await noteCount() != 2 { await Task.yield() }
        _ = try await restore.apply(image, from: "then")
        try await performRequest(.send(queue: "unread", body: Payload("1")))
        let again = ActorRequest.Operation.request(
            queue: "entries", body: Payload("0"), timeoutMillis: 20_000)
        #expect(try await performRequest(again, key: "held") == name)
        #expect(try await noteCount() == 2)
        try await node.stop()
    }

    @Test("An interrupted undo reuses its image")
    func anInterruptedUndoReusesItsImage() async throws {
        try await addLedgerEntry()
        let image = try await backUp()
        try await addLedgerEntry()
        _ = try await restore.apply(image, from: "then")
        var broken = try await restore.replacedImage()
        broken.items.append(.init(.history, id: [], body: []))
        await #expect(throws: OperatorFailure.self) {
            try await self.restore.apply(broken, from: "before", isUndo: true)
        }
        _ = try await restore.apply(restore.replacedImage(), from: "before", isUndo: true)
        #expect(try await noteCount() == 2)
        try await node.stop()
    }

    @Test("A repeatedly interrupted undo reuses its image")
    func aRepeatedlyInterruptedUndoReusesItsImage() async throws {
        try await addLedgerEntry()
        let image = try await backUp()
        try await addLedgerEntry()
        _ = try await restore.apply(image, from: "then")
        try await performRequest(.steer(Steering(.park(reason: "by hand"))))
        var broken = try await restore.replacedImage()
        broken.head?.state = []
        for _ in 0..<3 {
            await #expect(throws: OperatorFailure.self) {
                try await self.restore.apply(broken, from: "before", isUndo: true)
            }
        }
        _ = try await restore.apply(restore.replacedImage(), from: "before", isUndo: true)
        try await performRequest(.steer(Steering(.release)))
        #expect(try await noteCount() == 2)
        try await node.stop()
    }

    @Test("A message of a plain queue that the current iteration has taken is queued again")
    func messageInProgressIsRequeued() async throws {
        try await performRequest(.send(queue: "entries", body: Payload("1")))
        while try await noteCount() != 1 { await Task.yield() }
        let image = try await backUp()
        try await performRequest(.send(queue: "unread", body: Payload("1")))
        while try await backUp().items.contains(where: { $0.space == .message }) {}
        try await performRequest(.steer(Steering(.park(reason: "wrong"))))
        #expect(try await restore.apply(image, from: "then"))
        #expect(try await backUp().items.count { $0.space == .message } == 1)
        try await node.stop()
    }

    private func waitForDescription(_ text: String) async throws {
        try await waitUntil("a description with \(text)", within: .seconds(300)) {
            guard case .document(let found) = try await performRequest(.describe) else { return false }
            return found.text.contains(text)
        }
    }

    @Test("A message that a finished race took is queued again")
    func messageTakenByRaceIsRequeued() async throws {
        address = try #require(ActorAddress(path: "sale/a"))
        try await performRequest(.getOrCreate(input: nil))
        let image = try await backUp()
        for queue in ["close", "bids"] { try await performRequest(.send(queue: queue, body: Payload("1"))) }
        while try await backUp().items.contains(where: { $0.space == .message }) {}
        try await performRequest(.steer(Steering(.park(reason: "wrong"))))
        _ = try await restore.apply(image, from: "then")
        #expect(try await backUp().items.count { $0.space == .message } == 2)
        try await node.stop()
    }

    @Test("A message that became a dead letter after the backup exists once")
    func deadLetterIsNotDuplicated() async throws {
        address = try #require(ActorAddress(path: "sale/a"))
        try await performRequest(.send(queue: "bids", body: Payload("-1")))
        let image = try await backUp()
        try await performRequest(.send(queue: "close", body: Payload("1")))
        try await waitForDescription(#""refused":1"#)
        try await performRequest(.steer(Steering(.park(reason: "wrong"))))
        _ = try await restore.apply(image, from: "then")
        #expect(try await backUp().items.count { $0.space == .message } == 1)
        try await node.stop()
    }

    @Test("A backup from an abandoned history does not delete newer messages")
    func abandonedHistoryKeepsNewerMessages() async throws {
        try await addLedgerEntry()
        var image = try await backUp()
        try await performRequest(.send(queue: "unread", body: Payload("1")))
        // Simulate a backup from a diverged log: it has the current log position, but lacks the message.
        image.head?.position = try #require(try await backUp().head?.position)
        let failure = await #expect(throws: OperatorFailure.self) {
            try await self.restore.apply(
                image, from: "then", createdAt: BackupFolder.time(of: "2020-01-31T14-30-00Z"))
        }
        #expect("\(String(describing: failure))".contains("would delete 1 of"))
        #expect(try await backUp().items.count { $0.space == .message } == 1)
        #expect(try await noteCount() == 1)
        try await node.stop()
    }

    @Test("A message that was finished after the backup is not queued again, and the preview warns of that")
    func finishedMessageIsNotRequeued() async throws {
        try await addLedgerEntry()
        let image = try await backUp()
        try await addLedgerEntry()
        #expect(image.summary.contains { $0.contains("will not be delivered again") })
        _ = try await restore.apply(image, from: "then")
        try await addLedgerEntry()
        #expect(try await noteCount() == 2)
        try await node.stop()
    }

    @Test("A restore that follows a failed restore can be undone")
    func aRestoreAfterAnAbandonedOneCanBeUndone() async throws {
        try await addLedgerEntry()
        let image = try await backUp()
        var broken = image
        broken.head?.state = []
        await #expect(throws: OperatorFailure.self) { try await self.restore.apply(broken, from: "then") }
        // After an image is rejected, the actor keeps running and there is no restore to undo.
        try await addLedgerEntry()
        await #expect(throws: OperatorFailure.self) { try await self.restore.replacedImage() }
        try await performRequest(.steer(Steering(.park(reason: "wrong"))))
        #expect(try await restore.apply(image, from: "then"))
        _ = try await restore.apply(restore.replacedImage(), from: "before", isUndo: true)
        try await performRequest(.steer(Steering(.release)))
        #expect(try await noteCount() == 2)
        try await node.stop()
    }

    @Test("A message whose effects a restore removes can be sent again under its deduplication key")
    func revertedMessageCanBeResent() async throws {
        func send(_ body: Int, to queue: String = "entries", key: String) async throws -> ActorReply {
            try await performRequest(
                .send(queue: queue, body: Payload("\(body)"), options: MessageOptions(deduplicationKey: key)))
        }
        let older = try await send(10, key: "older")
        try await addLedgerEntry()
        let image = try await backUp()
        let lost = try await send(10, key: "lost")
        try await addLedgerEntry()
        let queued = try await send(1, to: "unread", key: "queued")
        _ = try await restore.apply(image, from: "then")
        #expect(try await send(10, key: "older") == older)
        #expect(try await send(1, to: "unread", key: "queued") == queued)
        #expect(try await send(10, key: "lost") != lost)
        try await addLedgerEntry()
        #expect(try await noteCount() == 4)
        try await node.stop()
    }

    @Test("A destroyed actor is restored with its exemption from retention")
    func destroyedActorIsRestoredWithItsExemption() async throws {
        try await addLedgerEntry()
        try await performRequest(.steer(Steering(.keep)))
        let image = try await backUp()
        try await performRequest(.destroy)
        _ = try await restore.apply(image, from: "then")
        guard case .document(let description) = try await performRequest(.describe) else {
            Issue.record("expected the actor's description")
            return
        }
        #expect(description.text.contains(#""kept":true"#))
        try await node.stop()
    }

    @Test("A scheduled asynchronous action runs even if it reuses the number of a reverted firing")
    func reusedFiringNumberStillRuns() async throws {
        address = try #require(ActorAddress(path: "meter/a"))
        func tick() async throws -> ActorReply {
            try await performRequest(.action("plan", input: .null))
            while case .document(let firings) = try await performRequest(.read(ListFirings())),
                !firings.text.contains("completed")
            {
                await Task.yield()
            }
            return try await performRequest(.action("ticks", input: .null))
        }
        try await performRequest(.getOrCreate(input: nil))
        let image = try await backUp()
        #expect(try await tick() == .output(Payload("1")))
        _ = try await restore.apply(image, from: "then")
        #expect(try await tick() == .output(Payload("1")))
        let warning: String = BackupCommand.Restore.repeatedFiringsWarning
        #expect(!image.summary.contains(warning))
        #expect(try await backUp().summary.contains(warning))
        try await node.stop()
    }

    @Test("A11: a restore fails the asynchronous firing that the image has not finished")
    func restoreFailsUnfinishedFiring() async throws {
        address = try #require(ActorAddress(path: "meter/a"))
        let once: ActorReply = .output(Payload("1"))
        try await performRequest(.action("planWait", input: .null))
        while try await performRequest(.action("ticks", input: .null)) != once { await Task.yield() }
        _ = try await restore.apply(try await backUp(), from: "then")
        var firings: String = ""
        while !firings.contains("failed") && !firings.contains("completed") {
            if case .document(let list) = try await performRequest(.read(ListFirings())) {
                firings = list.text
            }
        }
        #expect(firings.contains("actor.action_interrupted"))
        #expect(try await performRequest(.action("ticks", input: .null)) == once)
        try await node.stop()
    }

    @Test("Restoring a finished run completes the requests that await it")
    func aRestoreToAnEndedRunEndsTheWaitsForIt() async throws {
        address = try #require(ActorAddress(path: "meter/a"))
        try await performRequest(.send(queue: "stop", body: Payload("1")))
        let ended = try await performRequest(.awaitRun)
        let image = try await backUp()
        try await performRequest(.steer(Steering(.restart(input: nil))))
        let (replies, reply) = AsyncStream<Result<ActorReply, ActorError>>.makeStream()
        node.host.submit(ActorRequest(target: address, operation: .awaitRun)) { reply.yield($0) }
        _ = try await restore.apply(image, from: "then")
        // Stop the node, so that the request fails instead of hanging if the restore did not complete it.
        try await node.stop()
        #expect(try await replies.first { _ in true }?.get() == ended)
    }

    @Test("The actor image encoding matches its golden bytes")
    func formatNeverChanges() async throws {
        try await node.stop()
        let golden: [UInt8] = [1, 0, 1, 7, 9, 2, 0x7B, 0x7D, 0, 0, 1, 2, 1, 5, 1, 6]
        let image = try ActorImage.decode(golden)
        #expect(image.head?.id.rawValue == 7 && image.head?.position.rawValue == 9 && !image.isLast)
        #expect(image.items == [.init(.message, id: [5], body: [6])] && image.encoded() == golden)
    }
}
#endif
