/// The sample of a deploy check for which a node reports its edition. Release 0.9 rejects it.
package enum EditionSample {
    /// The encoding of a `DeploySample` whose content is `edition`.
    package static let json: [UInt8] = Array(#"{"content":{"edition":{}}}"#.utf8)

    /// Returns the finding that a node reports for the sample.
    package static func identity(ofEdition number: UInt8) -> String { "edition \(number)" }
}
