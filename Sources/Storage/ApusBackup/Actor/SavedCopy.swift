import Foundation

/// A file in `replaced/` with an actor's data from before a restore, named `HASH-NUMBER_TIMELINE.actor`.
///
/// Release 0.11 and earlier wrote `HASH-NUMBER.actor`, and counted from 1.
package struct SavedCopy: Hashable, Sendable {
    private static let namePrefix: String = "saved-"

    /// The hash of the deployment and the actor's address.
    let hash: String
    /// Orders an actor's copies. If the copy has a `writer`, this is its time in milliseconds since 1970.
    let number: Int
    let writer: String?

    /// Whether a value of `--at` names a saved copy instead of a time.
    package static func isName(_ text: String) -> Bool { text.hasPrefix(namePrefix) }

    var savedAtSeconds: UInt64? { writer == nil ? nil : UInt64(number / 1_000) }

    var path: String {
        let suffix: String = writer.map { "_" + $0 } ?? ""
        return "\(ReplacedImages.directory)/\(hash)-\(number)\(suffix).actor"
    }

    /// The name that `--at` accepts.
    package var name: String {
        guard let seconds = savedAtSeconds else { return "\(Self.namePrefix)\(number)" }
        let time: String = Timeline.formattedSecond(seconds * 1_000_000).replacing(":", with: "-")
        let millis: Substring = String(1_000 + number % 1_000).dropFirst()
        return "\(Self.namePrefix)\(time).\(millis)Z"
    }
}

extension SavedCopy {
    /// Parses a file's name. Returns nil for any other file.
    init?(file: String) {
        guard let match = file.wholeMatch(of: /([0-9a-f]{1,16})-([1-9][0-9]{0,13})(?:_(.+))?\.actor/),
            let number = Int(match.2)
        else { return nil }
        self.init(hash: String(match.1), number: number, writer: match.3.map(String.init))
    }
}
