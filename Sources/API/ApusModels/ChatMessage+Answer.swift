extension ChatMessage {
    /// The text part that a decoder puts between two passages of one response.
    package static let separator: String = "\n\n"
    /// The member of an opaque part that marks the preceding text as commentary. Messages of earlier releases
    /// lack it, so their runs replay with the same text.
    package static let commentaryMarker: String = "isCommentary"

    /// The text without the model's commentary on its progress. If there is only commentary, it is returned.
    public var answerText: String {
        guard parts.contains(where: \.marksCommentary) else { return text }
        let passages = finalPassages
        return passages.isEmpty ? text : passages.joined(separator: Self.separator)
    }

    /// The text to decode as typed output: the last passage that is not commentary, unless these passages
    /// form one JSON value.
    package var outputText: String {
        let passages = finalPassages
        let whole = passages.joined(separator: Self.separator)
        guard passages.count > 1, RawJSON(parsing: whole) == nil else { return whole }
        return passages[passages.count - 1]
    }

    private var finalPassages: [String] {
        var passages = [""]
        for part in parts {
            switch part {
            case .text(Self.separator): passages.append("")
            case .text(let text): passages[passages.count - 1] += text
            default: if part.marksCommentary { passages[passages.count - 1] = "" }
            }
        }
        return passages.filter { !$0.allSatisfy(\.isWhitespace) }
    }
}

extension MessagePart {
    fileprivate var marksCommentary: Bool {
        guard case .opaque(let fields) = self else { return false }
        return fields.json[ChatMessage.commentaryMarker] == true
    }
}
