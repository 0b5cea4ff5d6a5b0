import Apus
import ApusBase

extension MessagePart {
    /// The provider name that marks an opaque part as a file. Files have no case of their own, so that
    /// existing switches over `MessagePart` remain exhaustive.
    private static let fileProvider: String = "apus-file"

    /// Returns a part that refers to an image or another file.
    public static func file(_ blob: Blob) -> Self {
        let json = (try? PayloadCoding.encode(blob)).flatMap(RawJSON.init(bytes:))
        return .opaque(ProviderFields(provider: fileProvider, json: json ?? [:]))
    }

    /// The file that the part refers to, if any.
    public var blob: Blob? {
        guard case .opaque(let fields) = self, fields.provider == Self.fileProvider else { return nil }
        return try? PayloadCoding.decode(Blob.self, from: fields.json.bytes)
    }
}

extension ChatMessage {
    /// Returns a user message that contains images or other files, followed by `text`.
    public static func user(_ text: String, files: [Blob]) -> Self {
        Self(role: .user, parts: files.map(MessagePart.file) + [.text(text)])
    }

    /// The files of the message and of its tool results.
    public var files: [Blob] { toolResults.flatMap { $0.files ?? [] } + parts.compactMap(\.blob) }
}
