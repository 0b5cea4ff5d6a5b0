import ApusBase
import Foundation
import NIOHTTP1
import TestSupport
import Testing

extension ProcessTests {
    /// D15, R13: a node with damaged files either serves all acknowledged data or does not start.
    @Suite("A node with damaged files", .serialized, .timeLimit(.minutes(5)))
    struct DamageProcessTests {
        private let client = HTTPClient()
        private static let agentCount = 4
        /// A prompt that is large enough that random damage is likely to affect it.
        private static let prompt = String(repeating: "All work and no play. ", count: 120)

        @Test("D15 R13: a flipped bit or truncation in the journal is reported or loses no data")
        func journalDamageIsNeverSilent() async throws {
            try await ProcessFixture.with { fixture in
                let expectedStates = try await fill(fixture)
                try FileManager.default.moveItem(
                    atPath: fixture.dataDirectory, toPath: fixture.directory + "/kept")
                #expect(try await servesAfterDamage(fixture, expectedStates, rollBack: false) { _ in })
                // Delete the state store, as if a power failure had lost it. The journal must restore all
                // data.
                #expect(try await servesAfterDamage(fixture, expectedStates, rollBack: true) { _ in })
                var random = SplitMix64(seed: 15)
                var refused = 0
                for file in ["journal.db-wal", "journal.db"] {
                    for number in 0..<16 {
                        let place = UInt64.random(in: 0 ... .max, using: &random)
                        let isServed = try await servesAfterDamage(
                            fixture, expectedStates, rollBack: number % 4 > 0
                        ) {
                            lane in
                            try Self.modifyFile(lane + "/" + file) { bytes in
                                let bit = place % (UInt64(bytes.count) * 8)
                                bytes[Int(bit / 8)] ^= 1 << UInt8(bit % 8)
                            }
                        }
                        if !isServed { refused += 1 }
                    }
                    for share in [0.0, 0.3, 0.6, 0.9] {
                        let isServed = try await servesAfterDamage(fixture, expectedStates, rollBack: false) {
                            lane in
                            try Self.modifyFile(lane + "/" + file) { bytes in
                                bytes.removeLast(bytes.count - Int(Double(bytes.count) * share))
                            }
                        }
                        #expect(!isServed, "\(file) cut to \(share)")
                    }
                }
                #expect(refused > 8)
            }
        }

        /// Writes acknowledged data, partly to the journal's main file and partly to its write-ahead log.
        /// - Returns: The expected state by actor path.
        private func fill(_ fixture: ProcessFixture) async throws -> [String: String] {
            var expectedStates: [String: String] = [:]
            for round in 0..<2 {
                try await fixture.startNode()
                for number in 0..<Self.agentCount {
                    let path = "/actors/agent/\(round)-\(number)"
                    let body = #"{"body": {"content": "\#(round) \#(number) \#(Self.prompt)"}}"#
                    let sent = try await fixture.sendRetrying(
                        client, .POST, path + "/queues/prompts", body, key: "1")
                    #expect(sent.status == 200, "\(sent.text)")
                    let answer = try await fixture.poll(client, path) {
                        (($0.json["state"] as? [String: Any])?["messages"] as? [Any])?.count == 2
                    }
                    expectedStates[path] = state(answer)
                    let counter = "/actors/counter/\(round)-\(number)"
                    _ = try await fixture.sendRetrying(
                        client, .POST, counter + "/actions/increment", "\(number + 1)")
                    expectedStates[counter] = state(try await fixture.sendRetrying(client, .GET, counter))
                }
                try await fixture.killNode()
            }
            return expectedStates
        }

        private func state(_ answer: TestResponse) -> String {
            let state = answer.json["state"] as? [String: Any] ?? [:]
            let bytes = try? JSONSerialization.data(withJSONObject: state, options: .sortedKeys)
            return String(decoding: bytes ?? Data(), as: UTF8.self)
        }

        /// Copies the saved data directory, applies `damage` to its journal, and starts a node on the copy.
        /// If `rollBack` is true, also deletes the state store.
        /// - Returns: `true` if the node serves all data, and `false` if it reports damage and exits.
        private func servesAfterDamage(
            _ fixture: ProcessFixture, _ expectedStates: [String: String], rollBack: Bool,
            _ damage: (_ lane: String) throws -> Void
        ) async throws -> Bool {
            let files = FileManager.default
            if files.fileExists(atPath: fixture.dataDirectory) {
                try files.removeItem(atPath: fixture.dataDirectory)
            }
            try files.copyItem(atPath: fixture.directory + "/kept", toPath: fixture.dataDirectory)
            if rollBack {
                for name in try files.contentsOfDirectory(atPath: fixture.dataDirectory + "/parts") {
                    try files.removeItem(atPath: fixture.dataDirectory + "/parts/" + name)
                }
            }
            try damage(fixture.dataDirectory + "/lanes/0")
            let process: ChildProcess
            do { process = try await fixture.startNode() } catch let error as ProcessEndedEarly {
                #expect(error.output.contains("damaged"), "\(error)")
                let end = try await fixture.process?.waitForExit()
                #expect(end == .exited(1))
                fixture.forgetNode()
                return false
            }
            for (path, before) in expectedStates {
                let answer = try await client.send(.GET, path, port: try await fixture.port())
                #expect(state(answer) == before, "\(path) is \(answer.status) \(answer.text)")
            }
            #expect(process.isRunning)
            try await fixture.killNode()
            return true
        }

        private static func modifyFile(_ path: String, _ body: (inout [UInt8]) -> Void) throws {
            var bytes = Array(try Data(contentsOf: URL(fileURLWithPath: path)))
            // Ignore the unused zeros at the end of the log.
            bytes.removeLast(bytes.count - (bytes.lastIndex { $0 != 0 } ?? -1) - 1)
            body(&bytes)
            try Data(bytes).write(to: URL(fileURLWithPath: path))
        }
    }
}
