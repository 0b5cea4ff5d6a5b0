import ApusRuntime
import Logging

/// Calls another log handler on the thread of the `LogQueue`.
struct QueuedLogHandler: LogHandler {
    var base: any LogHandler

    var logLevel: Logger.Level {
        get { base.logLevel }
        set { base.logLevel = newValue }
    }

    var metadata: Logger.Metadata {
        get { base.metadata }
        set { base.metadata = newValue }
    }

    subscript(metadataKey key: String) -> Logger.Metadata.Value? {
        get { base[metadataKey: key] }
        set { base[metadataKey: key] = newValue }
    }

    func log(event: LogEvent) {
        var event = event
        // Call the provider here, because it may read task-local values.
        if let provided = base.metadataProvider?.get(), !provided.isEmpty {
            event.metadata = provided.merging(event.metadata ?? [:]) { $1 }
        }
        LogQueue.shared.add(
            byteCount: event.message.description.utf8.count, write: { [event] in base.log(event: event) },
            reportDrops: { base.log(event: LogEvent(warning: $0)) })
    }
}

extension LogEvent {
    init(warning text: String) {
        self.init(
            level: .warning, message: "\(text)", metadata: nil, source: nil, file: #fileID,
            function: #function, line: #line)
    }
}

extension Logger {
    /// A copy of this logger that never blocks its caller.
    var queued: Logger {
        var logger = self
        if !(handler is JSONLogHandler) { logger.handler = QueuedLogHandler(base: handler) }
        return logger
    }
}
