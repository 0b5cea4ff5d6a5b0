import Apus
import ApusModels

/// The application's own data in a `useChat` request. A field that cannot be stored is omitted, because an
/// application may send fields that are not meant for the chat.
struct ClientFields: Sendable {
    private static let protocolFields: Set<String> = [
        "id", "messages", "message", "trigger", "messageId", "whenBusy",
    ]
    private static let omittedNamesMax: Int = 32

    private(set) var metadata: PromptMetadata?
    private(set) var extraFields: PromptMetadata?
    private(set) var omittedNames: [String] = []

    init(body: [UInt8]) {
        guard let request = RawJSON(bytes: body) else {
            omittedNames = ["*"]
            return
        }
        let extra = (request.members ?? []).filter { !Self.protocolFields.contains($0.name) }
        extraFields = keepFitting(extra, namePrefix: "")
        let message = request["message"] ?? request["messages"]?.elements?.last
        guard let json = message?["metadata"] else { return }
        // A message that the client loaded from the transcript also has the chat's own fields.
        let own = json.members?.filter { !UIMessage.promptFields.contains($0.name) } ?? [("metadata", json)]
        metadata = keepFitting(own, namePrefix: "metadata.")
    }

    func origin(caller: RequestContext?) -> PromptOrigin {
        PromptOrigin(
            caller: caller, metadata: metadata, extraFields: extraFields, omittedFields: omittedNames)
    }

    /// Returns the fields that fit within the limits, preferring small ones, and records the other names.
    private mutating func keepFitting(
        _ fields: [(name: String, value: RawJSON)], namePrefix: String
    ) -> PromptMetadata? {
        var kept: [(name: String, value: RawJSON?)] = []
        var freeBytes = PromptMetadata.bytesMax
        for (name, value) in fields.sorted(by: { $0.value.bytes.count < $1.value.bytes.count }) {
            if let size = Self.storedSize(of: .object([(name, value)]), limit: freeBytes) {
                kept.append((name, value))
                freeBytes -= size
            } else if omittedNames.count < Self.omittedNamesMax {
                omittedNames.append(namePrefix + String(name.unicodeScalars.prefix(100)))
            }
        }
        return kept.isEmpty ? nil : PromptMetadata(.object(kept))
    }

    /// Returns the bytes that `json` needs, or nil if it is too large, too deep or cannot be encoded.
    private static func storedSize(of json: RawJSON, limit: Int) -> Int? {
        let metadata = PromptMetadata(json)
        guard json.bytes.count <= limit, metadata.isWithinLimits,
            let encoded = try? PayloadCoding.encode(metadata), encoded.count <= limit
        else { return nil }
        return max(json.bytes.count, encoded.count)
    }
}
