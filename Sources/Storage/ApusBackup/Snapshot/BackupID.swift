import ApusBase
import Foundation

/// Identifies an on-demand backup. The nodes record it before the backup is saved, so a copy of their
/// directories knows only the IDs from before the copy (D314).
struct BackupID: Codable, Hashable, Sendable {
    static let byteCount: Int = 8

    let bytes: Data

    init(bytes: Data) { self.bytes = bytes }

    /// Derives the ID from the random name under which the backup locks the nodes.
    init(session: String) {
        let hash: UInt64 = XXH64.hash(Array(session.utf8))
        bytes = Data((0..<Self.byteCount).map { UInt8(truncatingIfNeeded: hash >> (8 * $0)) })
    }

    init(from decoder: any Decoder) throws { bytes = try decoder.singleValueContainer().decode(Data.self) }

    func encode(to encoder: any Encoder) throws {
        var container = encoder.singleValueContainer()
        try container.encode(bytes)
    }
}
