/// A reference to an immutable file that an actor stores.
///
/// The reference is small, so you can put it into state, messages and results in place of the content. The
/// content exists until you delete the blob or its actor.
public struct Blob: Codable, Hashable, Sendable {
    /// The identifier: 32 random hexadecimal digits.
    public let id: String
    /// The kind of the actor that stores the blob.
    public let kind: String
    /// The key of the actor that stores the blob.
    public let key: [String]
    /// The length of the content, in bytes.
    public package(set) var size: Int
    /// The media type that the writer declared, or `application/octet-stream`.
    public let contentType: String
    /// The file name that the writer declared, if any.
    public let name: String?

    /// The path from which an HTTP client downloads the content.
    public var path: String {
        let kind = ActorKey.percentEncoded(kind)
        let id = ActorKey.percentEncoded(id)
        let key = key.map(ActorKey.percentEncoded).joined(separator: ",")
        let path = "/v2/actors/\(kind)/\(key)/blobs/\(id)"
        return EscapedPath.escape(path) ?? path
    }

    package static let bytesMax: Int = 16 << 30
    package static let defaultContentType: String = "application/octet-stream"

    /// Creates a reference. A long name is truncated and a malformed content type is replaced. Neither is an
    /// error, because both values often come from a third party.
    package init(id: String, kind: String, key: [String], size: Int, name: String?, contentType: String?) {
        self.id = id
        self.kind = kind
        self.key = key
        self.size = size
        self.name = name?.isEmpty == true ? nil : name?.prefix(bytes: 1_024)
        let type = (contentType ?? "").split(whereSeparator: \.isWhitespace).joined(separator: " ")
        let isValid = type.contains("/") && type.utf8.allSatisfy { 0x20...0x7E ~= $0 }
        self.contentType = isValid ? type.prefix(bytes: 255) : Self.defaultContentType
    }

    /// Returns an identifier that cannot be guessed, so that clients cannot forge a reference to the blob.
    package static func randomID() -> String {
        (0..<2).map { _ in UInt64.random(in: 0 ... .max).hexadecimal(digits: 16) }.joined()
    }

    package static func isValid(id: String) -> Bool {
        id.utf8.count == 32 && id.utf8.allSatisfy { 0x30...0x39 ~= $0 || 0x61...0x66 ~= $0 }
    }
}

/// A new blob with its whole content in memory.
package typealias BlobContent = (blob: Blob, bytes: [UInt8])
