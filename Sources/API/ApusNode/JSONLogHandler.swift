import Apus
import ApusBase
import ApusExecutor
import ApusProtocol
import ApusRuntime
import Foundation
import Logging

/// A log handler that writes one JSON object per line to standard error.
///
/// A background thread writes the lines, so logging never blocks. If the reader of standard error falls too
/// far behind, lines are dropped and a warning gives their number.
public struct JSONLogHandler: LogHandler {
    private let label: String
    public var logLevel = Logger.Level.info
    public var metadata: Logger.Metadata = [:]
    public var metadataProvider: Logger.MetadataProvider?

    /// Creates a handler, optionally with a metadata provider such as `ApusNode.stepMetadata`.
    public init(label: String, metadataProvider provider: Logger.MetadataProvider? = nil) {
        self.label = label
        metadataProvider = provider
    }

    public subscript(metadataKey key: String) -> Logger.Metadata.Value? {
        get { metadata[key] }
        set { metadata[key] = newValue }
    }

    public func log(event: LogEvent) {
        let line = self.line(event, at: Self.now)
        LogQueue.shared.add(
            byteCount: line.count, write: { Self.writeLine(line) },
            reportDrops: { Self.writeLine(self.line(LogEvent(warning: $0), at: Self.now)) })
    }

    private static func writeLine(_ line: [UInt8]) {
        // Use a single write, so that lines from different threads do not interleave.
        _ = line.withUnsafeBytes { write(STDERR_FILENO, $0.baseAddress, $0.count) }
    }

    private static var now: UInt64 { SystemClock().reading().wall.rawValue }

    package func line(_ event: LogEvent, at time: UInt64) -> [UInt8] {
        let mergedMetadata = event.allMetadata(of: self)
        let fixed: JSONMembers = [
            "time": time.instant, "level": "\(event.level)", "message": "\(event.message)", "logger": label,
        ]
        let others = mergedMetadata.filter { !Self.reservedKeys.contains($0.key) }.sorted { $0.key < $1.key }
        return Payload.object(fixed + JSONMembers(pairs: others.map { ($0.key, "\($0.value)") })).bytes + [
            0x0A
        ]
    }

    private static let reservedKeys: Set<String> = ["time", "level", "message", "logger"]
}

extension ApusNode {
    /// A metadata provider that adds the current actor, step and attempt number to log messages.
    ///
    /// ```swift
    /// LoggingSystem.bootstrap(
    ///     { label, provider in JSONLogHandler(label: label, metadataProvider: provider) },
    ///     metadataProvider: ApusNode.stepMetadata)
    /// ```
    public static let stepMetadata = Logger.MetadataProvider {
        StepAttempt.current?.logMetadata ?? [:]
    }
}
