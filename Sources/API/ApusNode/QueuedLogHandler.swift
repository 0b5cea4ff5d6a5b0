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
            byteCount: event.message.description.utf8.count, write: { [event] in write(event) },
            reportDrops: { base.log(event: LogEvent(warning: $0)) })
    }

    private func write(_ event: LogEvent) {
        // Any other handler is responsible for the escaping that its format needs.
        let writesText: Bool = base is StreamLogHandler || base is DevelopmentLogHandler
        base.log(event: writesText ? event.escapedForTerminal : event)
    }
}

extension LogEvent {
    /// A copy whose texts can neither control a terminal nor imitate the start of another log line.
    var escapedForTerminal: LogEvent {
        var event: LogEvent = self
        event.message = "\(Self.escaped(message.description))"
        event.metadata = metadata.map { values in
            let pairs: [(String, Logger.Metadata.Value)] = values.map {
                (Self.escaped($0.key), .string(Self.escaped($0.value.description)))
            }
            return Logger.Metadata(pairs) { $1 }
        }
        return event
    }

    /// Spells out control characters, and indents continuation lines.
    private static func escaped(_ text: String) -> String {
        var result: String = ""
        var isLineStart: Bool = false
        for scalar in text.unicodeScalars {
            let isSpacing: Bool = scalar == " " || scalar == "\t" || scalar == "\n"
            if isLineStart, !isSpacing { result += "  " }
            isLineStart = scalar == "\n"
            if !isSpacing, scalar.properties.generalCategory == .control || scalar.properties.isBidiControl {
                result += scalar.escaped(asASCII: true)
            } else {
                result.unicodeScalars.append(scalar)
            }
        }
        return result
    }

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
