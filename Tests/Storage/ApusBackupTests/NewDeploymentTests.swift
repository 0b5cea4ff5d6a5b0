import ApusBackup
import ApusClient
import ApusGateway
import ApusServer
import ApusStorage
import Foundation
import Logging
import Synchronization
import Testing

@Suite("Starting without data", .timeLimit(.minutes(5)))
struct NewDeploymentTests {
    private final class Lines: Sendable {
        let all: Mutex<[String]> = Mutex([])

        func contain(_ text: String) -> Bool { all.withLock { $0.contains { $0.contains(text) } } }
    }

    private struct Handler: LogHandler {
        var logLevel: Logger.Level = .notice
        var metadata: Logger.Metadata = [:]
        let lines: Lines

        subscript(metadataKey key: String) -> Logger.Metadata.Value? {
            get { metadata[key] }
            set { metadata[key] = newValue }
        }

        func log(event: LogEvent) { lines.all.withLock { $0.append("\(event.message)") } }
    }

    @Test("Only a new node takes the requested partition count, and a second operator token is reported")
    func partitionCountAppliesToNewNode() async throws {
        let directory: String = NSTemporaryDirectory() + "apus-new-\(UUID())"
        defer { try? FileManager.default.removeItem(atPath: directory) }
        for (partitionCount, tokenCount) in [(4, 1), (8, 2)] {
            var configuration = NodeConfiguration(dataDirectory: directory, port: 0)
            configuration.partitionCount = partitionCount
            for number in 0..<tokenCount {
                try configuration.gateway.access.require(
                    operatorToken: String(repeating: "\(number)", count: 64))
            }
            let lines = Lines()
            let logger = Logger(label: "test") { _ in Handler(lines: lines) }
            let node = try await Node.start(Notebook(), configuration: configuration, logger: logger) { _ in }
            try await node.stop()
            #expect(try PartitionStore.storedIdentity(in: directory)?.ring.partitionCount == 4)
            #expect(lines.contain("--partitions 8 has no effect") == (partitionCount == 8))
            #expect(lines.contain("accepts 2 operator tokens") == (tokenCount == 2))
        }
    }

    @Test("A node announces a new deployment, and warns if its backup location has another one")
    func newDeploymentIsAnnounced() async throws {
        let directory: String = NSTemporaryDirectory() + "apus-new-\(UUID())"
        try StoreFile.createDirectory(directory)
        defer { try? FileManager.default.removeItem(atPath: directory) }
        let folder = BackupFolder(path: directory + "/backups")
        func run(_ name: String, until text: String? = nil) async throws -> Lines {
            let lines = Lines()
            let logger = Logger(label: "test") { _ in Handler(lines: lines) }
            try await Notebook.serve(directory + "/" + name, backingUpTo: folder, logger: logger) { client in
                try await client.note("a").write(name)
                while let text, !lines.contain(text) { try await Task.sleep(for: .milliseconds(10)) }
            }
            return lines
        }
        let first: Lines = try await run("volume")
        #expect(first.contain("created a new, empty deployment") && !first.contain("another one"))
        #expect(try await !run("volume").contain("deployment"))
        let cluster = try #require(try PartitionStore.storedIdentity(in: directory + "/volume")?.cluster)
        let unmounted: Lines = try await run("mount-point", until: "has backups of another one")
        #expect(unmounted.contain("another one (cluster \(cluster))"))
    }
}
