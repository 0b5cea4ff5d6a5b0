import ApusBase
import ApusProtocol
import Foundation
import Logging
import Synchronization

/// The audit log. It records each operator command and each human approval or denial as one line of JSON.
///
/// A full file is rotated, and one previous file is kept. Any thread can add entries.
package final class AuditTrail: Sendable {
    static let fileBytesMax = 4 << 20
    static let lineBytesMax = 4 << 10

    /// One operator command and its result.
    struct Entry {
        var caller: String
        var clientAddress: String
        var command: String
        var actor: String?
        /// The error with which the command failed, or `nil` if it succeeded.
        var error: ActorError?
        /// The result text to log if `error` is `nil`.
        var outcome: String = "done"
        /// The operator's reason for calling an internal action.
        var reason: String?

        /// Sets the result text of a management command, which is `done` only if it has changed something.
        mutating func record(_ result: SteeringOutcome, isPreview: Bool) {
            if result.isSkipped {
                outcome = result.detail
            } else if !result.changed {
                // Omit the detail, because it can contain the actor's data.
                outcome = isPreview ? "previewed" : "unchanged"
            }
        }
    }

    private let path: String
    private let logger: Logger
    /// The file size in bytes, or `nil` before the first write.
    private let size = Mutex<Int?>(nil)
    /// Limits logged rejections to one per second per address, so that a client cannot flood the log.
    private let rejectionLogLimiter = Mutex(RateTable<String>())

    package init(path: String, logger: Logger) {
        self.path = path
        self.logger = logger
    }

    static var now: UInt64 {
        var time = timespec()
        clock_gettime(CLOCK_REALTIME, &time)
        return UInt64(time.tv_sec) * 1_000_000 + UInt64(time.tv_nsec / 1_000)
    }

    /// Logs a person's decision, such as an approval, that an actor has committed. The entry has no client
    /// address, because the actor does not know it.
    package func add(decision: String, by person: String, about actor: ActorAddress) {
        add(Entry(caller: person, clientAddress: "", command: decision, actor: "\(actor)"))
    }

    func add(_ entry: Entry) {
        if entry.error?.group == "access" {
            let now = Self.now * 1_000
            guard rejectionLogLimiter.withLock({ $0.tryAcquire(entry.clientAddress, rate: 1, now: now) })
            else { return }
        }
        let document = AuditDocument {
            $0.at = Self.now.instant
            $0.by = entry.caller
            $0.from = entry.clientAddress
            $0.command = entry.command
            $0.actor = entry.actor
            $0.reason = entry.reason
            $0.result =
                entry.error.map { "\($0.group).\($0.code): \($0.message.prefix(300))" } ?? entry.outcome
        }
        let line = Payload(encoding: document).bytes + [0x0A]
        size.withLock { size in
            if let knownSize = size, knownSize > Self.fileBytesMax {
                rename(path, path + ".1")
                size = nil
            }
            let file = open(path, O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC, 0o600)
            guard file >= 0, line.withUnsafeBytes({ write(file, $0.baseAddress, $0.count) }) == line.count
            else {
                logger.error("cannot write to the audit log \(path): \(String(cString: strerror(errno)))")
                if file >= 0 { close(file) }
                return
            }
            size = Int(lseek(file, 0, SEEK_END))
            close(file)
        }
    }

    /// Returns the last `count` entries as JSON, oldest first.
    func lastEntries(_ count: Int) -> Payload {
        let lines = (Self.read(path + ".1") + Self.read(path)).split(separator: 0x0A).suffix(count)
        // Skip lines that were truncated by a full disk.
        return .object([
            "entries": lines.map { Payload(Array($0)) }.filter { $0.members != nil }.map(\.verbatim)
        ])
    }

    private static func read(_ path: String) -> [UInt8] {
        let file = open(path, O_RDONLY | O_CLOEXEC)
        guard file >= 0 else { return [] }
        defer { close(file) }
        let size = min(Int(lseek(file, 0, SEEK_END)), fileBytesMax + lineBytesMax)
        return [UInt8](unsafeUninitializedCapacity: max(0, size)) { buffer, count in
            count = max(0, pread(file, buffer.baseAddress, max(0, size), 0))
        }
    }
}
