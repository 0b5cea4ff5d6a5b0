import Apus
import ApusBackup
import ApusClient
import ApusServer
import Logging
import Testing

/// Stores one text.
struct Jotting: DurableActor {
    struct State: DurableState { var text: String = "" }
    struct Actions: Declarations {
        let write = Action<String, NoOutput> { turn, text in turn.state.text = text }
        let read = Query<String> { $0.state.text }
    }
}

struct Notebook: Registry {
    let note: Jotting = Jotting()

    /// Runs `body` against a single node on `directory`, and then stops the node gracefully.
    static func serve(
        _ directory: String, backingUpTo folder: BackupFolder? = nil,
        logger: Logger = Logger(label: "test", factory: { _ in SwiftLogNoOpLogHandler() }),
        _ body: (Client<Notebook>) async throws -> Void
    ) async throws {
        var configuration = NodeConfiguration(dataDirectory: directory, port: 0)
        configuration.backup = folder.map { .init(destination: $0.store) }
        let node = try await Node.start(Notebook(), configuration: configuration, logger: logger) {
            Issue.record("the journal failed: \($0)")
        }
        let client = try Client(Notebook.self, node: "http://127.0.0.1:\(node.port)")
        await #expect(throws: Never.self) { try await body(client) }
        await client.close()
        await node.backup?.flush(within: .seconds(120))
        try await node.stop()
    }
}
