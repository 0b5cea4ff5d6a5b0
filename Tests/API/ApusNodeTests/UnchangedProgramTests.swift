#if SYSTEM_TIER
import Apus
import ApusBase
import ApusCLI
import ApusProtocol
import ApusRuntime
import ApusServer
import ApusStorage
import ApusTransport
import Foundation
import Logging
import NIOHTTP1
import TestSupport
import TestTiers
import Testing

private struct Form: Codable {
    var note: String?, remark: String?, ratio: Float?, tags: Set<Int>?, link: URL?
}
private struct Extended: Codable {
    var note: String?, remark: String?, ratio: Float?, tags: Set<Int>?, link: URL?, added: Int?
}
private struct Renamed: Codable {
    var memo: String?, remark: String?, ratio: Float?, tags: Set<Int>?, link: URL?
}
private struct Declined: Error, Codable {}
private struct Expired: Error, Codable {}

/// Stores a client's value as its input, as a taken and a queued message, and as a step's result.
private struct Desk<Value: Codable & Sendable>: DurableActor {
    typealias Input = Value
    struct Queues: Declarations { let forms = Queue<Value>() }

    func run(_ workflow: inout Workflow<Self>) async throws {
        let form: Value = try await workflow.next("take", from: \.forms).body
        _ = try await workflow.step("copy") { form }
        do {
            try await workflow.step("charge", retry: .never) { () -> Void in throw Declined() }
        } catch let failure as StepFailure { _ = failure.error(as: Expired.self) }
        try await workflow.sleep("archive", for: .days(30))
    }
}

private struct Office<Value: Codable & Sendable>: Registry { let desk = Desk<Value>() }

@Suite("The deploy check of an unchanged program", .systemTier, .timeLimit(.minutes(5)))
struct UnchangedProgramTests {
    private let directory: String = NSTemporaryDirectory() + "apus-\(UUID())"

    /// Returns a valid `Form` that Swift would have encoded differently.
    private func foreignValue(_ random: inout SplitMix64) -> String {
        let number: UInt64 = random.next() % 1_000
        let members: [String] = [
            #""extra\#(number)":{"a":1}"#, #""ratio":0.123456789\#(number)"#, #""tags":[\#(number),1,2,3,1]"#,
            #""link":"https://example.com/a b""#, #""source":"web""#,
        ]
        return "{"
            + ([#""note":"a""#] + members.filter { _ in .random(using: &random) }).joined(separator: ",")
            + "}"
    }

    private func saveRuns(on node: NodeConnection) async throws {
        var random = SplitMix64(seed: 120)
        var lines: [UInt8] = []
        for number in 0..<TestTier.choose(quick: 4, system: 40) {
            // The key contains U+2028, which must not end a line of the file.
            let path: String = "/v2/actors/desk/a%E2%80%A8\(number)"
            _ = try await node.send(.PUT, path, Array(foreignValue(&random).utf8))
            for _ in 0..<2 {
                _ = try await node.send(
                    .POST, path + "/queues/forms", Array(#"{"body":\#(foreignValue(&random))}"#.utf8))
            }
            #expect(
                try await eventually {
                    try await Payload(node.get(path + "/history")).text.contains("archive")
                })
            lines += try await node.get(path + "/history?form=stored") + "\n".utf8
        }
        try Data(lines).write(to: URL(filePath: directory + "/runs"))
    }

    /// Follows the steps of `apus verify` with the saved runs, and returns the problems.
    private func problems(
        of registry: some Registry, isRollback: Bool = false, node: NodeConnection
    ) async throws -> [String] {
        let folder: String = "\(directory)/\(UUID())"
        try FileManager.default.createDirectory(atPath: folder, withIntermediateDirectories: true)
        var check = DeployCheck(cluster: "", kinds: [])
        check.savedRuns = directory + "/runs"
        check.isRollback = isRollback
        var first: DeployCheck = check
        first.sampleFolder = folder
        try await first.run(with: registry)
        #expect(!first.hasPassed)

        var deployed = DeployCheck(cluster: "", kinds: [])
        deployed.samples = try FileManager.default.contentsOfDirectory(atPath: folder).map {
            "\(folder)/\($0)"
        }
        try await deployed.run(with: Office<Form>())
        var ofNode: Set<String> = []
        for path in deployed.samples ?? [] {
            let response = try await node.send(.POST, "/verify", Array(Data(contentsOf: URL(filePath: path))))
            ofNode.formUnion(Payload(response).strings ?? [])
        }
        #expect(ofNode == deployed.deployedFindings)

        check.deployedFindings = ofNode
        try await check.run(with: registry)
        return check.problems.map(\.reason)
    }

    @Test("W140: no value from a client fails an unchanged program in either direction, or hides a change")
    func unchangedProgramPasses() async throws {
        defer { try? FileManager.default.removeItem(atPath: directory) }
        let running = try await Node.start(
            Office<Form>(), configuration: NodeConfiguration(dataDirectory: directory, port: 0),
            logger: Logger(label: "test") { _ in SwiftLogNoOpLogHandler() }
        ) { Issue.record($0) }
        let node = NodeConnection(NodeLocation(host: "127.0.0.1", port: running.port))
        try await saveRuns(on: node)
        #expect(try await problems(of: Office<Form>(), node: node) == [])
        #expect(try await problems(of: Office<Form>(), isRollback: true, node: node) == [])
        #expect(try await problems(of: Office<Extended>(), node: node) == [])
        let removed = try await problems(of: Office<Extended>(), isRollback: true, node: node)
        #expect(!removed.isEmpty && removed.allSatisfy { $0.hasSuffix("--accept 'added'") }, "\(removed)")
        let renamed = try await problems(of: Office<Renamed>(), node: node)
        #expect(!renamed.isEmpty && renamed.allSatisfy { $0.hasSuffix("--accept 'note'") }, "\(renamed)")
        try await running.stop()
    }
}
#endif
