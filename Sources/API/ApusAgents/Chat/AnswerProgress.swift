/// The progress that an answer keeps across its tool calls.
struct AnswerProgress: Sendable {
    var nextCall: CallProgress?
}

/// Earlier releases have recorded `null` or an empty object as the state of the answer's loop.
extension AnswerProgress: Codable {
    private enum Key: CodingKey { case nextCall }

    init(from decoder: any Decoder) throws {
        if try decoder.singleValueContainer().decodeNil() { return }
        let container = try decoder.container(keyedBy: Key.self)
        nextCall = try container.decodeIfPresent(CallProgress.self, forKey: .nextCall)
    }

    func encode(to encoder: any Encoder) throws {
        guard let nextCall else {
            var container = encoder.singleValueContainer()
            try container.encodeNil()
            return
        }
        var container = encoder.container(keyedBy: Key.self)
        try container.encode(nextCall, forKey: .nextCall)
    }
}
