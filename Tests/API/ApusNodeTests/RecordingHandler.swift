import Logging

/// Passes the text of each log line to a closure.
struct RecordingHandler: LogHandler {
    var logLevel = Logger.Level.error
    var metadata: Logger.Metadata = [:]
    let record: @Sendable (String) -> Void

    subscript(metadataKey key: String) -> Logger.Metadata.Value? {
        get { metadata[key] }
        set { metadata[key] = newValue }
    }

    func log(event: LogEvent) { record("\(event.message)") }
}
