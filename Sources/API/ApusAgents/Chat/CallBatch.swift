/// The unfinished tool calls of one step, and the origin of their prompt.
struct CallBatch: Sendable {
    var calls: [PendingCall] = []
    var origin: PromptOrigin?
}

/// The released encoding is an array of calls, so the origin is an additional member of the first element.
extension CallBatch: Codable {
    private struct Element: Codable {
        private enum Key: CodingKey { case origin }

        let call: PendingCall
        let origin: PromptOrigin?

        init(call: PendingCall, origin: PromptOrigin?) {
            self.call = call
            self.origin = origin
        }

        init(from decoder: any Decoder) throws {
            call = try PendingCall(from: decoder)
            origin = try decoder.container(keyedBy: Key.self).decodeIfPresent(
                PromptOrigin.self, forKey: .origin)
        }

        func encode(to encoder: any Encoder) throws {
            try call.encode(to: encoder)
            var container = encoder.container(keyedBy: Key.self)
            try container.encodeIfPresent(origin, forKey: .origin)
        }
    }

    init(from decoder: any Decoder) throws {
        let elements = try [Element](from: decoder)
        self.init(calls: elements.map(\.call), origin: elements.first?.origin)
    }

    func encode(to encoder: any Encoder) throws {
        let elements = calls.enumerated().map { Element(call: $1, origin: $0 == 0 ? origin : nil) }
        try elements.encode(to: encoder)
    }
}
