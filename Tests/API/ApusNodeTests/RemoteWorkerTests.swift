import Apus
import ApusClient
import ApusNode
import Foundation
import Logging
import Testing

private let shout = RemoteTask<Blob, Blob>("shout")
private let linger = RemoteTask<Int, Int>("linger")

private struct Shouting: DurableActor {
    static let progress = DurableStream<Int>("progress")
    let options = ActorOptions(uploadBytesMax: 1 << 20)

    struct State: DurableState { var emitted: [Int] = [] }
    struct Queues: Declarations { let files = Queue<Blob>() }

    func run(_ workflow: inout Workflow<Self>) async throws -> Blob {
        let file = try await workflow.next("file", from: \.files).body
        let output = try await workflow.step("shout", on: shout, input: file, progress: Self.progress)
        try await workflow.turn("read") { $0.state.emitted = try $0.read(Self.progress).values }
        return output
    }
}

private struct Lingering: DurableActor {
    func run(_ workflow: inout Workflow<Self>) async throws -> Int {
        try await workflow.step("linger", on: linger, input: 0, retry: .upTo(1))
    }
}

private struct Summing: DurableActor {
    func run(_ workflow: inout Workflow<Self>) async throws -> Int {
        var sum = 0
        for number in 1...40 {
            sum += try await workflow.step("add-\(number)", on: linger, input: number, retry: .never)
        }
        return sum
    }
}

private struct Studio: Registry {
    let summing = Summing()
    let shouting = Shouting()
    let lingering = Lingering()
}

@Suite("The Swift worker", .timeLimit(.minutes(2))) struct RemoteWorkerTests {
    private let logger = Logger(label: "test") { _ in SwiftLogNoOpLogHandler() }

    private func withNode(
        _ body: (Client<Studio>, () throws -> RemoteWorker) async throws -> Void
    ) async throws {
        let folder = FileManager.default.temporaryDirectory.appending(path: "apus-worker-\(UUID())")
        defer { try? FileManager.default.removeItem(at: folder) }
        var configuration = ApusNode.Configuration(data: folder.path, port: 0)
        configuration.logger = logger
        let node = try await ApusNode.start(Studio(), configuration)
        let client = try Client(Studio.self, node: node.address)
        try await body(client) { try RemoteWorker(nodes: [node.address], logger: logger) }
        await client.close()
        try await node.stop()
    }

    @Test("Consecutive steps each run once, and report under their own lease")
    func consecutiveStepsRunOnce() async throws {
        try await withNode { client, makeWorker in
            let (inputs, received) = AsyncStream<Int>.makeStream()
            var worker = try makeWorker()
            worker.handle(linger) { job, number in
                received.yield(number)
                if number.isMultiple(of: 5) { try await job.heartbeat(checkpoint: number) }
                return number
            }
            let running = Task { [worker] in try await worker.run(handlesSignals: false) }
            let actor = client.summing("a")
            try await actor.create()
            #expect(try await actor.awaitRun() == 820)
            received.finish()
            #expect(await inputs.reduce([]) { $0 + [$1] } == Array(1...40))
            running.cancel()
            _ = await running.result
        }
    }

    @Test("A job has blobs and progress, and its retry gets the checkpoint")
    func jobHasBlobsProgressAndCheckpoints() async throws {
        try await withNode { client, makeWorker in
            var worker = try makeWorker()
            worker.handle(shout) { job, file in
                guard let saved = try job.checkpoint(as: Int.self) else {
                    try await job.heartbeat(checkpoint: 7)
                    throw RetryAfter(.milliseconds(1))
                }
                for value in [saved, job.attempt] { try await job.emit(value) }
                return try await job.blobs.store(job.blobs.bytes(of: file) + Array("!".utf8))
            }
            let running = Task { [worker] in try await worker.run(handlesSignals: false) }
            let actor = client.shouting("a")
            try await actor.send(actor.blobs.store("hey".utf8), to: \.files)
            let output = try await actor.blobs.bytes(of: actor.awaitRun())
            #expect(output == Array("hey!".utf8))
            #expect(try await actor.snapshot().state.emitted == [7, 2])
            running.cancel()
            try await running.value
        }
    }

    @Test("W116: turns, clients and apps read each value of a resumed job once")
    func resumedJobYieldsEachValueOnce() async throws {
        try await withNode { client, makeWorker in
            var worker = try makeWorker()
            worker.handle(shout) { job, file in
                for value in (try job.checkpoint(as: Int.self) ?? 0) + 1...4 {
                    try await job.emit(value)
                    if value == 2 { try await job.heartbeat(checkpoint: value) }
                    if value == 3, job.attempt == 1 { throw RetryAfter(.milliseconds(1)) }
                }
                return file
            }
            let running = Task { [worker] in try await worker.run(handlesSignals: false) }
            let actor = client.shouting("a")
            try await actor.send(actor.blobs.store("hey".utf8), to: \.files)
            let live = await LiveStream<Int>()
            await live.follow(Shouting.progress, of: actor)
            #expect(await live.values == [1, 2, 3, 4])
            #expect(try await actor.events(of: Shouting.progress).contents().values == [1, 2, 3, 4])
            #expect(try await actor.snapshot().state.emitted == [1, 2, 3, 4])
            running.cancel()
            try await running.value
        }
    }

    @Test(
        "Cancelling a run cancels its handler, and a stopping worker releases its job without using a retry")
    func cancellationAndDrainingInterruptHandlers() async throws {
        try await withNode { client, makeWorker in
            let (stream, log) = AsyncStream<String>.makeStream()
            var events = stream.makeAsyncIterator()
            var first = try makeWorker()
            var second = try makeWorker()
            first.drainTimeout = .zero
            first.handle(linger) { job, _ in
                log.yield("started \(job.actor.key)")
                defer { log.yield("left") }
                try await Task.sleep(for: .seconds(600))
                return 0
            }
            second.handle(linger) { job, _ in job.attempt == 2 ? try Self.fail() : job.attempt }

            let stopping = Task { [first] in try await first.run(handlesSignals: false) }
            try await client.lingering("a").create()
            #expect(await events.next() == "started a")
            try await client.lingering("a").steer(.cancel(rollback: false))
            try await client.lingering("b").create()
            #expect([await events.next(), await events.next()] == ["left", "started b"])
            stopping.cancel()
            try await stopping.value

            let running = Task { [second] in try await second.run(handlesSignals: false) }
            #expect(try await client.lingering("b").awaitRun() == 3)
            running.cancel()
            try await running.value
        }
    }

    @Test("An invalid task ends the worker with an error")
    func invalidTaskIsRejected() async throws {
        var worker = try RemoteWorker(nodes: ["http://127.0.0.1:1"], logger: logger)
        worker.handle(linger, slots: 0) { _, input in input }
        let invalid = worker
        await #expect(throws: ActorError.self) { try await invalid.run(handlesSignals: false) }
    }

    private static func fail() throws -> Int { throw CocoaError(.fileNoSuchFile) }
}
