#if SYSTEM_TIER
import Apus
import ApusBase
import ApusProtocol
import ApusRuntime
import ApusServer
import ApusStorage
import ApusWorkflowCore
import ArgumentParser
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
            try await entry.complete(name)
        }
    }
}

/// An actor whose run ends after the first message.
private struct Meter: DurableActor {
    struct State: DurableState { var ticks = 0 }
    struct Queues: Declarations { let stop = Queue<Int>() }
    struct Actions: Declarations {
        let tickAndWait = AsyncAction<NoInput, NoOutput> { context in
            try await context.turn { $0.state.ticks += 1 }
            _ = try await context.wait(within: .seconds(50)) { $0.ticks > 1 }
        }
        let planWait = Action<NoInput, NoOutput> { turn in turn.schedule(after: .zero) { $0.tickAndWait() } }
        let ticks = Query<Int> { $0.state.ticks }
        let notify = Action<NoInput, NoOutput> { turn in
            turn.send(2, to: \.unread, of: \RestoreKinds.ledger, "a")
        }
    }

    func run(_ workflow: inout Workflow<Self>) async throws {
        let code: Int = try await workflow.next("stop", from: \.stop).body
        if code < 0 { throw Unretryable("the meter is broken") }
    }
}

private struct Depot: DurableActor {
    struct State: DurableState { var taken = 0 }
    struct Actions: Declarations { let take = Action<Int, NoOutput> { $0.state.taken += $1 } }
}

private struct Booking: DurableActor {
    struct State: DurableState { var releases = 0 }
    struct Queues: Declarations { let stop = Queue<Int>() }
    struct Actions: Declarations { let releases = Query<Int> { $0.state.releases } }

    func run(_ workflow: inout Workflow<Self>) async throws {
        _ = try await workflow.call("reserve", \RestoreKinds.depot, "a") {
            $0.take(1)
        } rollback: { turn, _ in
            turn.state.releases += 1
            turn.call(\RestoreKinds.depot, "a") { $0.take(-1) }
        }
        _ = try await workflow.next("stop", from: \.stop)
    }
}

private struct RestoreKinds: Registry {
    let depot = Depot()
    let booking = Booking()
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
        var restore = ActorRestore(
            address: address, node: NodeConnection(NodeLocation(host: "127.0.0.1", port: node.port)),
            folder: BackupFolder(path: scratchDirectory + "/backups"), operatorName: "ann")
        restore.repeats = ["*"]
        return restore
    }

    /// Restores an image as the command does, and returns whether the actor stays parked.
    @discardableResult
    private func apply(_ image: ActorImage) async throws -> Bool {
        try await restore.apply(image, restore.scope(for: image), from: "then").staysParked
    }

    private func undo() async throws {
        _ = try await restore.apply(restore.savedImage().image, .data, from: "before", isUndo: true)
    }

    private var commandWords: [String] {
        ["\(address)", "--yes", "--node", "\(restore.node.location)", "--from", restore.folder.path]
    }

    private func runCommand(_ options: String...) async throws {
        try await ActorsCommand.Restore.parse(commandWords + options).run()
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
        #expect(try await apply(image) == false)
        try await addLedgerEntry(bytes: 100_000, key: "later")
        #expect(try await noteCount() == 3)
        #expect(try await restore.node.downloadDatabase(of: address).hashValue == before.hashValue)
        #expect(try await backUp().items.count { $0.space == .message } == 2)
        try await undo()
        #expect(try await restore.node.downloadDatabase(of: address).hashValue == after.hashValue)
        try await addLedgerEntry()
        #expect(try await noteCount() == 5)
        try await node.stop()
    }

    @Test(
        "An undo is rejected if a blob of its copy is gone, until the blob returns or the loss is accepted",
        arguments: [false, true])
    func undoRequiresBlobs(acceptsLoss: Bool) async throws {
        try await addLedgerEntry()
        var part = BlobWrite(id: Blob.randomID(), name: nil, contentType: nil, from: .trusted)
        part.advance(to: [1], isLast: true)
        try await performRequest(.blob(.write(part)))
        let image = try await backUp()
        try await addLedgerEntry()
        let copy = try #require(try await restore.apply(image, .data, from: "then").savedCopy)
        try await performRequest(.blob(.delete(id: part.id)))
        let failure = await #expect(throws: OperatorFailure.self) { try await self.undo() }
        #expect(try #require(failure).description.contains(part.id))
        #expect(try await noteCount() == 1)
        if acceptsLoss {
            try await runCommand("--undo", "--accept-data-loss")
        } else {
            try await runCommand()
            try await runCommand("--at", copy.name)
            try await performRequest(.blob(.get(id: part.id)))
        }
        #expect(try await noteCount() == 2)
        try await node.stop()
    }

    @Test("W8: a destroyed actor is restored with the same run", arguments: [nil, "remembered"])
    func destroyedActorIsRestored(key: String?) async throws {
        let name = try await addLedgerEntry(key: key)
        let image = try await backUp()
        try await performRequest(.destroy)
        try await apply(image)
        #expect(try await addLedgerEntry() == name)
        #expect(try await noteCount() == 2)
        let failure = await #expect(throws: OperatorFailure.self) { try await self.undo() }
        #expect("\(String(describing: failure))".contains("apus actors delete"))
        #expect(try await noteCount() == 2)
        try await node.stop()
    }

    @Test("D330: the run and the queues of an existing actor do not move")
    func runAndQueuesStay() async throws {
        try await addLedgerEntry()
        try await performRequest(.send(queue: "unread", body: Payload("1")))
        let image = try await backUp()
        try await performRequest(.steer(Steering(.purge(queue: "unread"))))
        try await performRequest(
            .request(queue: "entries", body: Payload("0"), timeoutMillis: 0), key: "held")
        while try await noteCount() != 2 { await Task.yield() }
        try await performRequest(.steer(Steering(.pause(reason: "repair"))))
        let before = try await backUp()
        try await apply(image)
        let after = try await backUp()
        #expect(after.items.filter { $0.space != .page } == before.items.filter { $0.space != .page })
        #expect(after.limited(to: .data).items == image.limited(to: .data).items)
        #expect(after.run?.status == .paused)
        try await performRequest(.steer(Steering(.resume)))
        try await performRequest(.send(queue: "unread", body: Payload("2")))
        try await performRequest(
            .request(queue: "entries", body: Payload("0"), timeoutMillis: 20_000), key: "held")
        #expect(try await noteCount() == 1)
        try await node.stop()
    }

    @Test("D330: a deleted actor returns with unfinished work only if the command accepts that")
    func unfinishedWorkNeedsAcceptance() async throws {
        try await addLedgerEntry()
        let image = try await backUp()
        try await performRequest(.destroy)
        let command = try ActorsCommand.Restore.parse(commandWords)
        let refusal = await #expect(throws: OperatorFailure.self) {
            try await command.run(on: NodeConnection(self.restore.node.location))
        }
        let advice: String = try #require(refusal).description
        #expect(advice.contains("--node \(restore.node.location) --yes --repeat '*'"))
        var unaccepted = restore
        unaccepted.repeats = []
        await #expect(throws: OperatorFailure.self) {
            try await unaccepted.apply(image, .whole, from: "then")
        }
        await #expect(throws: ActorError.notFound(address)) { try await self.performRequest(.describe) }
        #expect(try await restore.folder.store.list("replaced").isEmpty)
        try await runCommand("--repeat", "*")
        #expect(try await noteCount() == 1)
        try await node.stop()
    }

    @Test("A deleted run repeats its pending call, and commits its rollback once", arguments: [false, true])
    func pendingCallIsRepeated(isOfRollback: Bool) async throws {
        address = try #require(ActorAddress(path: "booking/a"))
        let depot = try #require(ActorAddress(path: "depot/a"))
        func sendToDepot(_ operation: ActorRequest.Operation) async throws {
            _ = try await node.host.perform(ActorRequest(target: depot, operation: operation))
        }
        func awaitEntry(_ matches: (HistoryEntry) -> Bool) async throws {
            while try await !backUp().items.contains(where: {
                try $0.space == .history && matches(HistoryEntry.decode($0.body))
            }) {}
        }
        try await sendToDepot(.action("take", input: Payload("0")))
        if isOfRollback {
            try await performRequest(.action("releases", input: .null))
            try await awaitEntry { $0.operation.kind == .call && !$0.operation.isOpen }
        }
        try await sendToDepot(.steer(Steering(.park(reason: "closed"))))
        let cancel = ActorRequest.Operation.steer(Steering(.cancel(rollback: true)))
        try await performRequest(isOfRollback ? cancel : .action("releases", input: .null))
        try await awaitEntry { $0.operation.kind == .call && $0.operation.isOpen }
        let image = try await backUp()
        try await performRequest(.delete(CommandCondition(options: [.noRollback, .abandon])))
        try await sendToDepot(.steer(Steering(.release)))
        try await apply(image)
        if !isOfRollback {
            try await awaitEntry { $0.operation.kind == .call && !$0.operation.isOpen }
            try await performRequest(cancel)
        }
        _ = try? await performRequest(.awaitRun)
        #expect(try await performRequest(.action("releases", input: .null)) == .output(Payload("1")))
        #expect(try await backUp().items.allSatisfy { $0.space != .owedRollback })
        try await node.stop()
    }

    @Test("An on-demand backup is not chosen by default beside a continuous one")
    func continuousBackupNeedsTime() async throws {
        try await node.stop()
        var configuration = NodeConfiguration(dataDirectory: scratchDirectory, port: 0)
        configuration.backup = .init(destination: restore.folder.store)
        node = try await Node.start(
            RestoreKinds(), configuration: configuration,
            logger: Logger(label: "test") { _ in SwiftLogNoOpLogHandler() }
        ) { Issue.record($0) }
        try await addLedgerEntry()
        while try await restore.folder.catalogs().isEmpty { try await Task.sleep(for: .milliseconds(20)) }
        let name: String = try await BackupRun(from: restore.node, to: restore.folder, rate: nil).run().name
        let refusal = await #expect(throws: OperatorFailure.self) {
            try await self.restore.restorePoint(at: nil, of: nil)
        }
        #expect(try #require(refusal).description.contains("--at \(name)"))
        #expect(try await restore.restorePoint(at: name, of: nil).name == name)
        try await node.stop()
    }

    @Test("A deleted actor without unfinished work needs no acceptance")
    func endedActorNeedsNoAcceptance() async throws {
        address = try #require(ActorAddress(path: "meter/a"))
        try await performRequest(.send(queue: "stop", body: Payload("1")))
        let ended = try await performRequest(.awaitRun)
        _ = try await backUp()
        try await performRequest(.destroy)
        try await runCommand()
        #expect(try await performRequest(.awaitRun) == ended)
        try await node.stop()
    }

    @Test(
        "D330: a deleted actor's failed run needs acceptance unless it is closed", arguments: [false, true])
    func failedRunNeedsAcceptance(isClosed: Bool) async throws {
        address = try #require(ActorAddress(path: "meter/a"))
        try await performRequest(.send(queue: "stop", body: Payload("-1")))
        _ = try? await performRequest(.awaitRun)
        if isClosed { try await performRequest(.steer(Steering(.cancel(rollback: false)))) }
        let image = try await backUp()
        #expect(image.run?.status == .failed)
        try await performRequest(.destroy)
        var unaccepted = restore
        unaccepted.repeats = []
        let outcome = try? await unaccepted.apply(image, .whole, from: "then")
        #expect((outcome != nil) == isClosed)
        try await node.stop()
    }

    @Test("The interrupted restore of a deleted actor continues as a whole one, and keeps new messages")
    func wholeRestoreIsResumed() async throws {
        let name = try await addLedgerEntry()
        try await performRequest(.send(queue: "unread", body: Payload("1")))
        let image = try await backUp()
        try await performRequest(.destroy)
        var broken = image
        broken.items.append(.init(.history, id: [], body: []))
        await #expect(throws: OperatorFailure.self) { try await self.apply(broken) }
        // Only another actor can send a message to a parked one.
        let meter = try #require(ActorAddress(path: "meter/a"))
        _ = try await node.host.perform(
            ActorRequest(target: meter, operation: .action("notify", input: .null)))
        let hasArrived: Bool = try await eventually {
            guard case .document(let description) = try await performRequest(.describe) else { return false }
            return description["queues"]?["unread"] != nil
        }
        #expect(hasArrived)
        #expect(try await restore.scope(for: image) == .whole)
        try await apply(image)
        #expect(try await addLedgerEntry() == name)
        #expect(try await backUp().items.count { $0.space == .message } == 2)
        try await node.stop()
    }

    @Test("The name of a saved copy reaches past a second restore")
    func savedCopyHasAName() async throws {
        try await addLedgerEntry()
        let image = try await backUp()
        try await addLedgerEntry()
        let first = try #require(try await restore.apply(image, .data, from: "then").savedCopy)
        try await apply(image)
        try await runCommand("--at", first.name)
        #expect(try await noteCount() == 2)
        try await runCommand("--undo")
        #expect(try await noteCount() == 1)
        try await node.stop()
    }

    @Test("A partial restore is hidden and can be repeated")
    func aPartialRestoreIsHiddenAndCanBeRepeated() async throws {
        try await addLedgerEntry()
        let image = try await backUp()
        try await addLedgerEntry()
        func refusal(_ command: Steering.Command, repeats: [String] = []) async -> String? {
            var steering = Steering(command)
            steering.repeats = repeats
            do { try await performRequest(.steer(steering)) } catch {
                return (error as? ActorError)?.code
            }
            return nil
        }
        let pieces = image.limited(to: .data).chunks.map { $0.piece(for: .data) }
        #expect(await refusal(.restore(piece: pieces[0], source: "a")) == "not_restorable")
        #expect(await refusal(.park(reason: "")) == nil)
        #expect(await refusal(.restore(piece: "data:AQE=", source: "a")) == "not_restorable")
        let whole: String = image.chunks[0].piece(for: .whole)
        #expect(await refusal(.restore(piece: whole, source: "a"), repeats: ["*"]) == "not_restorable")
        #expect(await refusal(.restore(piece: pieces[0], source: "a")) == nil)
        try await node.stop()
        node = try await Self.start(scratchDirectory)
        #expect(await refusal(.release) == "half_restored")
        let failure = await #expect(throws: OperatorFailure.self) { try await self.backUp() }
        #expect("\(String(describing: failure))".contains("only partly restored"))
        #expect(await refusal(.restore(piece: pieces[1], source: "b")) == "not_restorable")
        try await apply(image)
        #expect(try await noteCount() == 1)
        try await node.stop()
    }

    @Test("An interrupted undo reuses its image")
    func anInterruptedUndoReusesItsImage() async throws {
        try await addLedgerEntry()
        let image = try await backUp()
        try await addLedgerEntry()
        try await apply(image)
        var broken = try await restore.savedImage().image
        broken.items.append(.init(.page, id: PageItems.id(of: 1), body: []))
        await #expect(throws: OperatorFailure.self) {
            try await self.restore.apply(broken, .data, from: "before", isUndo: true)
        }
        try await undo()
        #expect(try await noteCount() == 2)
        try await node.stop()
    }

    @Test("A repeatedly interrupted undo reuses its image")
    func aRepeatedlyInterruptedUndoReusesItsImage() async throws {
        try await addLedgerEntry()
        let image = try await backUp()
        try await addLedgerEntry()
        try await apply(image)
        try await performRequest(.steer(Steering(.park(reason: "by hand"))))
        var broken = try await restore.savedImage().image
        broken.head?.state = []
        for _ in 0..<3 {
            await #expect(throws: OperatorFailure.self) {
                try await self.restore.apply(broken, .data, from: "before", isUndo: true)
            }
        }
        try await undo()
        try await performRequest(.steer(Steering(.release)))
        #expect(try await noteCount() == 2)
        try await node.stop()
    }

    @Test("A restore that follows a failed restore can be undone")
    func aRestoreAfterAnAbandonedOneCanBeUndone() async throws {
        try await addLedgerEntry()
        let image = try await backUp()
        var broken = image
        broken.head?.state = []
        await #expect(throws: OperatorFailure.self) {
            try await self.restore.apply(broken, .data, from: "then")
        }
        // After an image is rejected, the actor keeps running and there is no restore to undo.
        try await addLedgerEntry()
        await #expect(throws: OperatorFailure.self) { try await self.restore.savedImage() }
        try await performRequest(.steer(Steering(.park(reason: "waiting for a restore"))))
        #expect(try await apply(image))
        try await undo()
        try await performRequest(.steer(Steering(.release)))
        #expect(try await noteCount() == 2)
        try await node.stop()
    }

    @Test("A destroyed actor is restored with its exemption from retention")
    func destroyedActorIsRestoredWithItsExemption() async throws {
        try await addLedgerEntry()
        try await performRequest(.steer(Steering(.keep)))
        let image = try await backUp()
        try await performRequest(.destroy)
        try await apply(image)
        guard case .document(let description) = try await performRequest(.describe) else {
            Issue.record("expected the actor's description")
            return
        }
        #expect(description.text.contains(#""kept":true"#))
        try await node.stop()
    }

    @Test("A11: a restore fails the asynchronous firing that the image has not finished")
    func restoreFailsUnfinishedFiring() async throws {
        address = try #require(ActorAddress(path: "meter/a"))
        let once: ActorReply = .output(Payload("1"))
        try await performRequest(.action("planWait", input: .null))
        while try await performRequest(.action("ticks", input: .null)) != once { await Task.yield() }
        let image = try await backUp()
        try await performRequest(.destroy)
        try await apply(image)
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

    @Test("The actor image encoding matches its golden bytes")
    func formatNeverChanges() async throws {
        try await node.stop()
        let golden: [UInt8] = [1, 0, 1, 7, 9, 2, 0x7B, 0x7D, 0, 0, 1, 2, 1, 5, 1, 6]
        let image = try ActorImage.decode(golden)
        #expect(image.head?.id.rawValue == 7 && image.head?.position.rawValue == 9 && !image.isLast)
        #expect(image.items == [.init(.message, id: [5], body: [6])] && image.encoded() == golden)
        let withBlob: [UInt8] = [2, 1, 0, 0, 1, 1, 0x61]
        let copy = try ActorImage.decode(withBlob)
        #expect(image.blobIDs.isEmpty && copy.blobIDs == ["a"] && copy.encoded() == withBlob)
    }
}
#endif
