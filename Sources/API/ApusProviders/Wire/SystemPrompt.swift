import ApusModels

/// A request's system prompt, divided at the end of the text that other conversations share. A cache marker
/// belongs there, because a provider can reuse only a prefix that ends at a marker.
struct SystemPrompt {
    private let shared: String
    private var rest: String

    init(_ request: ModelRequest) {
        let bytes = Array((request.system ?? "").utf8)
        // A model that wraps another model may have changed the prompt.
        let hasSuffix = bytes.reversed().starts(with: request.systemSuffix.utf8.reversed())
        rest = hasSuffix ? request.systemSuffix : ""
        shared = String(decoding: bytes.dropLast(rest.utf8.count), as: UTF8.self)
    }

    var text: String { shared + rest }
    var hasSharedText: Bool { !shared.allSatisfy(\.isWhitespace) }

    mutating func append(paragraph: String) { rest += text.isEmpty ? paragraph : "\n\n" + paragraph }

    /// Returns the content blocks. The block of the shared text also has the members of `marker`.
    func blocks(ofType type: RawJSON, marker: RawJSON) -> RawJSON {
        let first: RawJSON = ["type": type, "text": .string(shared)]
        let second: RawJSON = ["type": type, "text": .string(rest)]
        return .array([first.merging(marker)] + (rest.allSatisfy(\.isWhitespace) ? [] : [second]))
    }
}
