import ApusModels

/// Estimates the tokens of text without a tokenizer, at four bytes for each token.
func estimatedTokens(bytes: Int) -> Int { (bytes + 3) / 4 }

extension ChatMessage {
    /// The size of the content that a model reads.
    var contentBytes: Int {
        parts.reduce(files.reduce(0) { $0 + $1.textEquivalentBytes }) { sum, part in
            switch part {
            case .text(let text): sum + text.utf8.count
            case .reasoning(let reasoning): sum + reasoning.text.utf8.count
            case .toolCall(let call): sum + call.name.utf8.count + call.arguments.utf8.count
            case .toolResult(let result): sum + result.content.utf8.count
            case .opaque(let fields): sum + fields.json.bytes.count
            }
        }
    }
}

extension ModelRequest {
    var estimatedInputTokens: Int {
        let toolBytes = tools.reduce(0) { $0 + $1.description.utf8.count + $1.inputSchema.bytes.count }
        let messageBytes = messages.reduce(0) { $0 + $1.contentBytes }
        return estimatedTokens(bytes: (system?.utf8.count ?? 0) + toolBytes + messageBytes)
    }
}

extension String {
    /// Truncates the text to `bytesMax` bytes. If anything is removed, appends a note with the number of
    /// omitted bytes.
    func truncated(to bytesMax: Int) -> String {
        guard utf8.count > bytesMax else { return self }
        let head = self[...].utf8Prefix(bytesMax: bytesMax)
        return "\(head)\n[truncated: \(utf8.count - head.utf8.count) more bytes]"
    }

    /// Splits the text between Unicode scalars into pieces of at most `bytesMax` bytes.
    func pieces(bytesMax: Int) -> [String] {
        var rest = self[...]
        var pieces = [String]()
        while !rest.isEmpty {
            let head = rest.utf8Prefix(bytesMax: bytesMax)
            pieces.append(String(head))
            rest = Substring(rest.utf8[head.endIndex...])
        }
        return pieces
    }
}

extension Substring {
    fileprivate func utf8Prefix(bytesMax: Int) -> Substring {
        var end = utf8.index(startIndex, offsetBy: bytesMax, limitedBy: endIndex) ?? endIndex
        while end < endIndex, UTF8.isContinuation(utf8[end]) { end = utf8.index(before: end) }
        return Substring(utf8[..<end])
    }
}
