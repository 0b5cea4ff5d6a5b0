import ApusProtocol
import Foundation

/// Formats a run's history for comparison in tests, omitting timestamps and other values that vary.
enum HistoryText {
    static func lines(_ document: [UInt8]) throws -> [String] {
        try JSONDecoder().decode(HistoryDocument.self, from: Data(document)).entries.map { entry in
            var line = "\(entry.path): \(entry.kind) \(entry.status)"
            if let attempts = entry.attempts, attempts > 1 { line += " after \(attempts) attempts" }
            if let failure = entry.failure { line += " (\(failure.type): \(failure.message))" }
            return line
        }
    }
}
