import Logging
import Synchronization

/// Keeps the warnings and errors that a host logs.
package final class CollectedLog: Sendable {
    private struct Handler: LogHandler {
        let log: CollectedLog
        var logLevel: Logger.Level = .warning
        var metadata: Logger.Metadata = [:]

        subscript(metadataKey key: String) -> Logger.MetadataValue? {
            get { metadata[key] }
            set { metadata[key] = newValue }
        }

        func log(event: LogEvent) {
            if event.level == .critical { print(event.message) }
            log.messages.withLock { $0.append("\(event.message)") }
        }
    }

    private let messages: Mutex<[String]> = Mutex([])

    package var lines: [String] { messages.withLock { $0 } }
    var logger: Logger { Logger(label: "test") { _ in Handler(log: self) } }
}
