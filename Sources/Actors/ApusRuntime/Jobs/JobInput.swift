import Apus
import ApusBase
import ApusProtocol

/// The input of a remote step.
final class JobInput {
    let json: Payload
    /// The blobs that the input refers to, by ID. Most jobs use none, so they are collected on demand.
    private(set) lazy var blobs: [String: Blob] = Dictionary(json.blobs.map { ($0.id, $0) }) { first, _ in
        first
    }

    init(_ bytes: [UInt8]) { json = Payload(bytes) }
}
