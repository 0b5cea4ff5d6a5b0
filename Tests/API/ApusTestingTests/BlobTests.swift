import Apus
import ApusBase
import ApusClient
import ApusProtocol
import ApusStorage
import Testing

@testable import ApusRuntime
@testable import ApusTesting

/// Returns `count` bytes of a repeating pattern. The pattern's length does not divide the chunk size, so a
/// misplaced chunk changes the content.
private func content(_ count: Int) -> [UInt8] {
    var bytes = Array(UInt8(0)...250)
    while bytes.count < count { bytes += bytes }
    return Array(bytes.prefix(count))
}

private struct Folder: DurableActor {
    enum Input: Codable { case flaky, stuck, copy(Blob) }
    struct State: DurableState { var files: [Blob] = [] }
    struct Queues: Declarations { let mails = Queue<[Blob]>(messageBytesMax: 500) }
    struct Actions: Declarations {
        let replace = Action<String, Blob> { turn, text in
            for old in turn.state.files { turn.blobs.delete(old) }
            let blob = turn.blobs.store(text.utf8)
            guard !text.isEmpty else { throw ActorError("empty", "the text is empty") }
            turn.state.files = [blob]
            return try turn.blobs.get(blob.id)
        }
        let verify = Action<String, Blob> { turn, id in try turn.blobs.get(id) }
        let storeTwice = AsyncAction<NoInput, [Blob]> { context in
            [try await context.blobs.store([1]), try await context.blobs.store([1])]
        }
    }

    var options: ActorOptions = ActorOptions(uploadBytesMax: 600_000)

    var webhooks: [Webhook<Self>] {
        [
            Webhook("mail", to: \.mails, signature: .github(secrets: ["secret"])) { request in
                let parts = try request.formParts()
                return WebhookMessage(key: ["a"], eventID: parts[0].text) { blobs in
                    parts.dropFirst().map {
                        blobs.store($0.bytes, name: $0.fileName, contentType: $0.contentType)
                    }
                }
            }
        ]
    }

    func run(_ workflow: inout Workflow<Self>) async throws {
        var files: [Blob] = []
        if let input = try workflow.input {
            let blob = try await workflow.step("write") { (attempt: StepAttempt) async throws -> Blob in
                if case .copy(let original) = input { return try await attempt.blobs.copy(original) }
                let blob = try await attempt.blobs.store(content(1_100_000))
                if case .stuck = input { try await Task.sleep(for: .seconds(600)) }
                guard attempt.number > 1 else { throw ActorError("flaky", "the first attempt fails") }
                return blob
            }
            files = [blob]
        } else {
            files = try await workflow.next("mail", from: \.mails).body
        }
        try await workflow.turn("keep") { [files] in $0.state.files = files }
    }
}

private struct NoUploadActor: DurableActor {}

private struct Drive: Registry {
    var folder: Folder = Folder()
    let closed: NoUploadActor = NoUploadActor()
}

@Suite("Blobs", .timeLimit(.minutes(5)))
struct BlobTests {
    private func storedBytes(_ node: TestNode<Drive>) throws -> Int {
        let instance = node.restartableHost.instance
        let address = node.client.folder("a").address
        let partition = instance.host.ring.partition(of: address)
        guard let actor = instance.store.actor(at: address, in: partition) else { return 0 }
        return instance.store.items(of: actor.id, in: partition, space: .blobChunk).reduce(0) {
            $0 + $1.body.count
        }
    }

    private func thrownCode<Value>(_ body: () async throws -> Value) async -> ActorError.Code? {
        do { _ = try await body() } catch { return (error as? ActorError)?.typedCode }
        return nil
    }

    private func sendMail(_ id: String, files: Int, to node: TestNode<Drive>) async throws {
        let file =
            "Content-Disposition: form-data; name=file; filename=\"a;%22ü.png\"\r\ncontent-type: image/png"
        var body = Array("--b=1\r\nContent-Disposition: form-data; name=\"id\"\r\n\r\n\(id)".utf8)
        for _ in 0..<files { body += Array("\r\n--b=1\r\n\(file)\r\n\r\n".utf8) + content(265) }
        try await node.sendWebhook(
            "mail", of: \.folder, bytes: body + "\r\n--b=1--\r\n".utf8,
            headers: ["Content-Type": "multipart/form-data; boundary=\"b=1\""])
    }

    @Test("A client reads whole blobs and ranges without waking the actor", arguments: [0, 524_288, 524_289])
    func clientReadsWithoutWakingActor(size: Int) async throws {
        let node = try await TestNode(Drive(), timeout: .seconds(60))
        let folder = node.client.folder("a")
        let bytes = content(size)
        let blob = try await folder.blobs.store(name: "a.bin") { writer in
            try await writer.write(bytes.prefix(7))
            try await writer.write(bytes.dropFirst(7))
        }
        try await node.advance(by: .hours(2))
        var part: [UInt8] = []
        for try await chunk in folder.blobs.read(blob, range: 262_140..<262_150) { part += chunk }
        #expect(part == Array(bytes.dropFirst(262_140).prefix(10)))
        let isEqual = try await folder.blobs.bytes(of: blob) == bytes
        #expect(isEqual)
        #expect(await thrownCode { try await folder.blobs.bytes(of: blob, upTo: size - 1) } == .tooLarge)
        #expect(try await folder.blobs.list() == [blob])
        #expect(try await !folder.snapshot().awake)
        try await folder.destroy()
        #expect(await thrownCode { try await folder.blobs.bytes(of: blob) } == .blobNotFound)
        #expect(try storedBytes(node) == 0)
    }

    @Test("A rejected upload does not create the actor")
    func rejectedUploadCreatesNoActor() async throws {
        let node = try await TestNode(Drive(), timeout: .seconds(60))
        #expect(await thrownCode { try await node.client.closed("a").blobs.store([1]) } == .forbidden)
        #expect(
            await thrownCode { try await node.client.folder("a").blobs.store(content(600_001)) } == .tooLarge)
        #expect(await thrownCode { try await node.client.folder("a").snapshot() } == .actorNotFound)
    }

    @Test("An abandoned upload stays invisible and expires, also after a crash")
    func abandonedUploadExpires() async throws {
        let node = try await TestNode(Drive(), timeout: .seconds(60))
        let folder = node.client.folder("a")
        let id = Blob.randomID()
        func send(_ request: BlobRequest) async throws {
            _ = try await node.restartableHost.instance.host.perform(
                ActorRequest(target: folder.address, operation: .blob(request)))
        }
        var part = BlobWrite(id: id, name: nil, contentType: nil, from: .client)
        part.advance(to: content(262_144))
        for _ in 0..<2 { try await send(.write(part)) }
        #expect(await thrownCode { try await send(.get(id: id)) } == .blobNotFound)
        #expect(await thrownCode { try await folder.verify(id) } == .blobNotFound)
        node.crash()
        try await node.advance(by: .minutes(59))
        #expect(try storedBytes(node) == 262_144)
        try await node.advance(by: .minutes(2))
        #expect(try storedBytes(node) == 0)
        part.advance(to: [1], isLast: true)
        #expect(await thrownCode { try await send(.write(part)) } == .uploadInterrupted)
    }

    @Test("Only the successful attempt of a step leaves a blob", .crashingAfterEachRecord)
    func retriedStepLeavesOneBlob() async throws {
        let node = try await TestNode(Drive(), timeout: .seconds(60))
        let folder = node.client.folder("a")
        try await folder.create(.flaky)
        try await node.advance(by: .minutes(10))
        let files = try await folder.snapshot().state.files
        #expect(try await folder.blobs.list() == files)
        #expect(try storedBytes(node) == 1_100_000)
    }

    @Test("Cancelling a run deletes the blobs of its running step")
    func cancellationDeletesBlobs() async throws {
        let node = try await TestNode(Drive(), timeout: .seconds(60))
        let folder = node.client.folder("a")
        try await folder.create(.stuck)
        while try storedBytes(node) < 1_100_000 { try await Task.sleep(for: .milliseconds(5)) }
        #expect(try await folder.blobs.list() == [])
        try await folder.steer(.cancel(rollback: false))
        try await node.settle()
        #expect(try storedBytes(node) == 0)
    }

    @Test("Turns change blobs atomically, and a copy outlives its original")
    func turnsChangeBlobsAtomically() async throws {
        let node = try await TestNode(Drive(), timeout: .seconds(60))
        let folder = node.client.folder("a")
        let other = node.client.folder("b")
        let first = try await folder.replace("first")
        try await other.create(.copy(first))
        try await node.advance(by: .minutes(1))
        #expect(await thrownCode { try await folder.replace("") } == .init("empty"))
        #expect(try await folder.verify(first.id) == first)
        let second = try await folder.replace("2nd")
        #expect(await thrownCode { try await folder.verify(first.id) } == .blobNotFound)
        #expect(try await folder.blobs.list() == [second])
        #expect(try storedBytes(node) == 3)
        let copy = try #require(try await other.snapshot().state.files.first)
        #expect(try await folder.blobs.bytes(of: copy) == Array("first".utf8))
    }

    @Test("A repeated action or webhook event stores its blobs once", .crashingAfterEachRecord)
    func repetitionsStoreBlobsOnce() async throws {
        let node = try await TestNode(Drive(), timeout: .seconds(60))
        let folder = node.client.folder("a")
        for _ in 0..<2 { try await sendMail("1", files: 2, to: node) }
        let pair = try await folder.storeTwice()
        try await node.advance(by: .hours(2))
        let files = try await folder.snapshot().state.files
        #expect(
            files.map { "\($0.name ?? "") \($0.contentType)" } == [
                "a;\"ü.png image/png", "a;\"ü.png image/png",
            ])
        #expect(Set(try await folder.blobs.list()) == Set(files + pair))
        #expect(try await folder.blobs.bytes(of: #require(files.last)) == content(265))
        #expect(try storedBytes(node) == 532)
    }

    @Test("A rejected event leaves no blobs, and a repeated event does not revive its actor")
    func rejectedEventLeavesNoBlobs() async throws {
        struct Intake: DurableActor {
            struct Queues: Declarations { let files = Queue<Blob>() }
            let options: ActorOptions = ActorOptions(creation: .explicit)
            var webhooks: [Webhook<Self>] {
                [
                    Webhook("file", to: \.files, signature: .github(secrets: ["secret"])) { request in
                        WebhookMessage(key: ["a"], eventID: "1") { $0.store(request.body) }
                    }
                ]
            }
        }
        struct Intakes: Registry { let intake: Intake = Intake() }
        // A webhook creates its target actor even if the kind requires explicit creation.
        let explicit = try await TestNode(Intakes(), timeout: .seconds(60))
        try await explicit.sendWebhook("file", of: \.intake, body: "abc")
        #expect(try await explicit.client.intake("a").blobs.list().map(\.size) == [3])

        let node = try await TestNode(Drive(), timeout: .seconds(60))
        #expect(await thrownCode { try await sendMail("1", files: 9, to: node) } == .tooLarge)
        try await node.settle()
        #expect(try storedBytes(node) == 0)
        try await sendMail("2", files: 1, to: node)
        try await node.client.folder("a").destroy()
        try await sendMail("2", files: 1, to: node)
        #expect(await thrownCode { try await node.client.folder("a").snapshot() } == .actorNotFound)
    }
}
