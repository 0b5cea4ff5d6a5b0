import ApusExecutor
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
        // Merge here, because the provider may read task-local values.
        let values: Logger.Metadata = event.allMetadata(of: base)
        if !values.isEmpty { event.metadata = values }
        // A terminal receives only the escaped text of the error.
        if writesText { event.error = nil }
        LogQueue.shared.add(
            byteCount: event.message.description.utf8.count, write: { [event] in write(event) },
            reportDrops: { base.log(event: LogEvent(warning: $0)) })
    }

    /// Any other handler is responsible for the escaping that its format needs.
    private var writesText: Bool { base is StreamLogHandler || base is DevelopmentLogHandler }

    private func write(_ event: LogEvent) {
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
