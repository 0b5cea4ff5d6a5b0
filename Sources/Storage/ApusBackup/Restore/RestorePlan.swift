import ApusBase
import ApusCrypto
import ApusStorage
import ApusTransport
import Foundation

/// The decisions of one restore, from which each node of a new cluster stages its share of the partitions.
///
/// Independent restores could end their partitions at inconsistent records, and would then lose or repeat
/// messages. See `docs/internals/decisions/0075-restoring-in-shares.md`.
package struct RestorePlan: Sendable {
    /// The last record of a restored partition.
    struct End: Codable, Hashable, Sendable {
        var position: UInt64
        var hash: UInt64
    }

    /// A time in a continuous backup.
    struct Moment: Codable, Sendable {
        var timeline: String
        var time: UInt64
    }

    struct Contents: Codable, Sendable {
        /// The name of the on-demand backup, or the formatted time.
        var name: String
        var continuous: Moment?
        /// The cluster's identity, access tokens and settings, and the files of an on-demand backup.
        var manifest: BackupManifest
        var shareCount: Int
        /// The ends of the partitions that are not empty.
        var ends: [Int: End]
        /// The changes of `MessageRepair` for each partition, as an encoded `TurnBody`.
        var repairs: [Int: Data]
        var isOnHold: Bool
    }

    private static let magic: String = "apus-restore-plan"
    private static let format: Int = 1

    let contents: Contents
    /// The JSON of `contents`, whose digest identifies the plan.
    private let json: [UInt8]
    private let digest: UInt64

    package var name: String { contents.name }
    package var manifest: BackupManifest { contents.manifest }
    package var shareCount: Int { contents.shareCount }
    package var isOnHold: Bool { contents.isOnHold }

    init(_ contents: Contents) throws {
        let encoder = JSONEncoder()
        encoder.outputFormatting = .sortedKeys
        self.init(contents, json: Array(try encoder.encode(contents)))
    }

    private init(_ contents: Contents, json: [UInt8]) {
        self.contents = contents
        self.json = json
        digest = Self.digest(of: json)
    }

    /// Returns a share, or nil unless `number` is from 1 to `shareCount`.
    package func share(_ number: Int) -> RestoreShare? {
        RestoreShare(plan: digest, number: number, count: shareCount)
    }

    /// Returns the plan's file: a line with the format and the digest, followed by JSON.
    package func encoded() -> [UInt8] {
        Array("\(Self.magic) \(Self.format) \(String(digest, radix: 16))\n".utf8) + json
    }

    /// Decodes and validates a plan's file. `path` is used only in error messages.
    package static func decode(_ bytes: [UInt8], path: String) throws(OperatorFailure) -> RestorePlan {
        let header: ArraySlice<UInt8> = bytes.prefix { $0 != UInt8(ascii: "\n") }
        let words: [Substring] = String(decoding: header, as: UTF8.self).split(separator: " ")
        guard words.count == 3, words[0] == magic else {
            throw .ended("\(path) is not a restore plan; create one with --shares")
        }
        guard Int(words[1]) == format else {
            throw .ended("\(path) was created by another release; use that release's `apus` tool")
        }
        let json: [UInt8] = Array(bytes.dropFirst(header.count + 1))
        guard UInt64(words[2], radix: 16) == digest(of: json),
            let contents = try? JSONDecoder().decode(Contents.self, from: Data(json)), contents.isValid
        else { throw .ended("the restore plan \(path) is damaged; copy it again, without changing it") }
        return RestorePlan(contents, json: json)
    }

    private static func digest(of json: [UInt8]) -> UInt64 {
        HashFunction.sha256.hash(json).prefix(8).reduce(0) { $0 << 8 | UInt64($1) }
    }
}

extension RestorePlan.End {
    init(of part: BackupManifest.Part) {
        // A malformed hash becomes that of an empty log, and the verification of the part reports it.
        self.init(position: part.position, hash: UInt64(part.hash, radix: 16) ?? 0)
    }
}

extension RestorePlan.Contents {
    fileprivate var isValid: Bool {
        let parts: [BackupManifest.Part] = manifest.parts
        let hasValidParts: Bool =
            parts.allSatisfy(\.isValid) && Set(parts.map(\.partition)).count == parts.count
        let hasValidShares: Bool =
            RestoreShare.countRange.contains(shareCount) && shareCount <= manifest.partitions
        let hasValidTime: Bool = continuous.map { $0.time < Timeline.timeMax } ?? true
        return manifest.origin != nil && hasValidParts && hasValidShares && hasValidTime
    }
}
