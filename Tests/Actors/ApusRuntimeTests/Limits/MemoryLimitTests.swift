import Apus
import ApusBase
import ApusExecutor
import ApusProtocol
import Foundation
import Synchronization
import Testing

@testable import ApusRuntime
@testable import WorkflowTrials

@Suite("Histories and loads within the memory limit")
struct MemoryLimitTests {
    /// The memory use that the node reads.
    private final class Usage: Sendable {
        private let bytes: Atomic<Int> = Atomic(0)

        func set(_ count: Int) { bytes.store(count, ordering: .relaxed) }

        var memory: ProcessMemory {
            var memory = ProcessMemory()
            memory.readFile = { [self] path in
                path.hasSuffix("statm") ? "0 \(bytes.load(ordering: .relaxed) / Int(getpagesize())) 0 0" : nil
            }
            return memory
        }
    }

    private static let mebibyte: Int = 1 << 20
    private let usage: Usage = Usage()

    /// Records results of the given size, waits for a message, and then runs one more step.
    private static func importer(steps: Int, bytes: Int) -> LabActor.Script {
        { workflow, log in
            for page in 0..<steps {
                _ = try await workflow.step("page \(page)") { String(repeating: "x", count: bytes) }
            }
            _ = try await workflow.next("go", from: \.jobs)
            try await workflow.step("last") { log.record("last") }
        }
    }

    private func restart(_ node: HarnessNode<Lab>, memoryBytes: Int?) async throws {
        node.configure { [usage] in
            $0.memoryBytesMax = memoryBytes
            $0.memory = usage.memory
        }
        try await node.restart()
    }

    /// Returns the size of each step's result, from the pages of the history.
    private func resultSizes(_ node: HarnessNode<Lab>) async throws -> [Int] {
        var sizes: [Int] = []
        var cursor: String?
        repeat {
            let page: Payload = try await node.document(.read(ReadHistoryPage(.current, after: cursor)))
            sizes += (page["entries"]?.elements ?? []).compactMap { $0["value"]?.string?.utf8.count }
            cursor = page["next"]?.string
        } while cursor != nil
        return sizes
    }

    @Test("A history that reaches historyBytesMax keeps its last result, and stalls until the limit rises")
    func fullHistoryStalls() async throws {
        let script: LabActor.Script = Self.importer(steps: 5, bytes: 1_000)
        try await runLive(options: ActorOptions(historyBytesMax: 2_500), script) { node in
            try await node.create()
            #expect(try await node.settledStatus() == "stalled")
            #expect(try await node.describe("lab", "a").reason.contains("2500 bytes (historyBytesMax)"))
            #expect(try await resultSizes(node) == [1_000, 1_000, 1_000])

            try node.deploy(Lab(node.effects, script))
            try await node.expect("a", "waiting")
            #expect(try await resultSizes(node).count == 5)
            return true
        }
    }

    @Test("A history that reaches historyBytesMax drops finished iterations instead of stalling")
    func fullHistoryIsTrimmed() async throws {
        try await runLive(options: ActorOptions(historyBytesMax: 4_000)) { workflow, _ in
            _ = try await workflow.loop("pages", state: 0) { loop, count in
                _ = try await loop.step("page") { String(repeating: "x", count: 1_000) }
                count += 1
                return count == 15 ? .done(count) : .again
            }
        } _: { node in
            try await node.create()
            #expect(try await node.settledStatus() == "completed")
            #expect(try await resultSizes(node).count <= 4)
            return true
        }
    }

    @Test("A node caps historyBytesMax at a quarter of its memory")
    func memoryCapsHistory() async throws {
        try await runLive(Self.importer(steps: 5, bytes: 100_000)) { node in
            try await restart(node, memoryBytes: Self.mebibyte)
            try await node.create()
            #expect(try await node.settledStatus() == "stalled")
            #expect(try await node.describe("lab", "a").reason.contains("a quarter of the node's memory"))
            return true
        }
    }

    @Test("A deploy check reports a run whose history exceeds historyBytesMax")
    func deployCheckListsLargeHistories() async throws {
        let script: LabActor.Script = Self.importer(steps: 3, bytes: 1_000)
        try await runLive(script) { node in
            try await node.create()
            try await node.expect("a", "waiting")
            let saved: Payload = try await node.document(.read(ReadSavedRun()))
            let run = try ActorCopy(savedRun: String(decoding: saved.bytes, as: UTF8.self))
            func mismatch(bytesMax: Int) async throws -> String? {
                let lab = Lab(node.effects, options: ActorOptions(historyBytesMax: bytesMax), script)
                return try await ReplayChecker.mismatch(of: run, for: RegistryReader.kinds(of: lab))
            }
            #expect(try await mismatch(bytesMax: 4_000) == nil)
            #expect(try await mismatch(bytesMax: 2_000)?.contains("historyBytesMax") == true)
            return true
        }
    }

    @Test("An actor that is too large is refused alone and shown whole, and continues with more memory")
    func oversizedActorIsRefusedAlone() async throws {
        try await runLive(Self.importer(steps: 6, bytes: Self.mebibyte)) { node in
            try await node.create()
            try await node.expect("a", "waiting")
            try await restart(node, memoryBytes: 16 * Self.mebibyte)

            let add: ActorRequest.Operation = .action("add", input: Payload("1"))
            #expect(try await node.errorCode("lab", "a", add) == "node.overloaded")
            #expect(try await node.manage("lab", "a", .cancel(rollback: true)) == "node.overloaded")
            let description = try await node.describe("lab", "a")
            #expect(description.status == "parked" && description.reason.contains("MiB of memory"))
            #expect(try await node.document()["problems"]?.elements?.count == 1)
            #expect(try await resultSizes(node) == Array(repeating: Self.mebibyte, count: 6))

            try await restart(node, memoryBytes: 256 * Self.mebibyte)
            try await node.send("lab", "a", "jobs", #""go""#)
            #expect(try await node.settledStatus() == "completed")
            #expect(try await resultSizes(node) == Array(repeating: Self.mebibyte, count: 6))
            return true
        }
    }

    @Test("An actor that is too large can be deleted")
    func oversizedActorIsDeleted() async throws {
        try await runLive(Self.importer(steps: 3, bytes: 200_000)) { node in
            try await node.create()
            try await node.expect("a", "waiting")
            try await restart(node, memoryBytes: Self.mebibyte)
            #expect(try await node.errorCode("lab", "a", .destroy) == nil)
            #expect(try await node.errorCode("lab", "a", .describe) == "actor.not_found")
            return true
        }
    }

    @Test("A request to a large actor waits while memory is short, and a small actor still wakes")
    func loadsWaitForMemory() async throws {
        try await runLive { _, _ in
        } _: { node in
            _ = try await node.call("lab", "large", "note", "100000")
            _ = try await node.call("lab", "small", "add", "1")
            usage.set(100 * Self.mebibyte)
            try await restart(node, memoryBytes: 100 * Self.mebibyte)
            let budget: LoadBudget = try #require(node.host.shards[0].settings.loadBudget)
            try await node.waitFor("the first reading") { budget.roomBytes < 0 }

            async let count: String = node.call("lab", "large", "add", "1")
            try await node.waitFor("the load waits") { await node.hasWaitingLoads }
            #expect(try await node.call("lab", "small", "add", "1") == "2")
            #expect(await node.hasWaitingLoads)
            usage.set(0)
            #expect(try await count == "1")
            return true
        }
    }

    @Test("Loads in progress count against the limit until a reading includes them")
    func budgetCountsConcurrentLoads() {
        let budget = LoadBudget(limitBytes: 100 * Self.mebibyte, memory: usage.memory)
        let size = LoadSize(bytes: 30 * Self.mebibyte)
        #expect((1...3).map { _ in budget.beginLoad(of: size) } == [true, true, false])
        usage.set(30 * Self.mebibyte)
        budget.endLoad(of: size)
        #expect(!budget.beginLoad(of: size))
        #expect(budget.beginLoad(of: LoadSize(bytes: LoadBudget.smallBytesMax)))

        budget.endLoad(of: size)
        #expect(budget.update(residentBytes: 0, limitBytes: 100 * Self.mebibyte).hasRefusedLoad)
        #expect(budget.beginLoad(of: size))
    }

    @Test("A nearly full node admits one load in every second interval")
    func fullNodePausesBetweenLoads() {
        let budget = LoadBudget(limitBytes: 100 * Self.mebibyte, memory: usage.memory)
        let size = LoadSize(bytes: Self.mebibyte)
        let admissions: [[Bool]] = (1...3).map { _ in
            _ = budget.update(residentBytes: 87 * Self.mebibyte, limitBytes: 100 * Self.mebibyte)
            return [budget.beginLoad(of: size), budget.beginLoad(of: size)]
        }
        #expect(admissions == [[true, false], [false, false], [true, false]])
    }
}

extension HarnessNode {
    fileprivate var hasWaitingLoads: Bool {
        get async {
            for shard in host.shards {
                let isWaiting: Bool = await withCheckedContinuation { continuation in
                    shard.executor.post {
                        let loads: [WaitingLoads] = shard.partitions.values.map(\.loader.waitingLoads)
                        continuation.resume(returning: loads.contains { !$0.isEmpty })
                    }
                }
                if isWaiting { return true }
            }
            return false
        }
    }
}
