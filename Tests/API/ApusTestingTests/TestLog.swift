import Logging
import Synchronization

/// Collects the messages that a test node logs.
final class TestLog: Sendable {
    private struct Handler: LogHandler {
        var logLevel: Logger.Level
        var metadata: Logger.Metadata = [:]
        let log: TestLog

        subscript(metadataKey key: String) -> Logger.Metadata.Value? {
            get { metadata[key] }
            set { metadata[key] = newValue }
        }

        func log(event: LogEvent) { log.storage.withLock { $0.append("\(event.message)") } }
    }

    private let level: Logger.Level
    private let storage: Mutex<[String]> = Mutex([])

    init(level: Logger.Level = .warning) { self.level = level }

    var lines: [String] { storage.withLock { $0 } }
    var logger: Logger { Logger(label: "test") { _ in Handler(logLevel: level, log: self) } }
}
