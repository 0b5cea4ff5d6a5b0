/// The unfinished tool calls of one step, and the origin of their prompt.
struct CallBatch: Sendable {
    var calls: [PendingCall] = []
    var origin: PromptOrigin?
    /// The progress with which the next model call starts, or nil if it starts afresh.
    var progress: CallProgress?
}

/// The released encoding is an array of calls, so the first element has the other properties too.
extension CallBatch: Codable {
    private struct Element: Codable {
        private enum Key: CodingKey { case origin, progress }

        let call: PendingCall
        let origin: PromptOrigin?
        let progress: CallProgress?

        init(call: PendingCall, firstOf batch: CallBatch?) {
            self.call = call
            origin = batch?.origin
            progress = batch?.progress
        }

        init(from decoder: any Decoder) throws {
            call = try PendingCall(from: decoder)
            let container = try decoder.container(keyedBy: Key.self)
            origin = try container.decodeIfPresent(PromptOrigin.self, forKey: .origin)
            progress = try container.decodeIfPresent(CallProgress.self, forKey: .progress)
        }

        func encode(to encoder: any Encoder) throws {
            try call.encode(to: encoder)
            var container = encoder.container(keyedBy: Key.self)
            try container.encodeIfPresent(origin, forKey: .origin)
            try container.encodeIfPresent(progress, forKey: .progress)
        }
    }

    init(from decoder: any Decoder) throws {
        let elements = try [Element](from: decoder)
        self.init(
            calls: elements.map(\.call), origin: elements.first?.origin, progress: elements.first?.progress)
    }

    func encode(to encoder: any Encoder) throws {
        let elements = calls.enumerated().map { Element(call: $1, firstOf: $0 == 0 ? self : nil) }
        try elements.encode(to: encoder)
    }
}
