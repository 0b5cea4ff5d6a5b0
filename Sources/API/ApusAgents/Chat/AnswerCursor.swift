/// An incremental update of a streamed answer.
public enum AnswerEvent: Hashable, Sendable, Codable {
    /// The answer begins. Discard any earlier events, because a reader restarts here after a failover.
    case start(id: String)
    /// A model response begins.
    case stepStart
    /// The model attempt failed. Discard the output received since the last `stepStart`.
    case stepReset
    case text(delta: String)
    case reasoning(delta: String)
    /// The model has begun to write a tool call.
    case toolStart(id: String, name: String)
    case toolArguments(id: String, delta: String)
    /// A tool call is complete, or its state has changed.
    case tool(use: ToolUse)
    /// The stream is complete. `answer` contains the resulting status, text and usage.
    case end(answer: Answer)
}

/// Tracks how much of one model response a reader has received, and produces the events for the remainder.
///
/// The stored message is authoritative. If the streamed output differs from it in any way, the step is reset
/// and sent again, so the reader always ends with exactly the stored content.
struct AnswerCursor {
    let step: MessageKey
    private var sentParts: [Exchange.Part] = []
    private var hasStarted = false
    /// Identifies the model attempt that is streaming. It is part of each tool call's public ID.
    private var attemptTag = ""
    /// Whether the reader has received the complete stored message. If so, later stream deltas are ignored.
    private var isStored = false

    init(step: MessageKey) { self.step = step }

    /// Creates a cursor for a reader that already has the step's message, and needs only the current states
    /// of its tool calls.
    init(step: MessageKey, continuing parts: [Exchange.Part]) {
        self.step = step
        sentParts = parts.map {
            if case .tool(let use) = $0 {
                Self.placeholderCall(use.id, use.name)
            } else {
                $0
            }
        }
        hasStarted = true
        isStored = true
    }

    mutating func apply(_ event: LiveEvent) -> [AnswerEvent] {
        guard !isStored else { return [] }
        switch event {
        case .text(let text):
            sentParts.merge(.text(text: text))
            return start() + [.text(delta: text)]
        case .reasoning(let text):
            sentParts.merge(.reasoning(text: text))
            return start() + [.reasoning(delta: text)]
        case .callStart(let place, let name, let tag):
            self.attemptTag = tag
            let id = CallKey(message: step, place: place).publicID(tag: tag)
            sentParts.append(Self.placeholderCall(id, name))
            return start() + [.toolStart(id: id, name: name)]
        case .callArguments(let place, let text):
            let id = CallKey(message: step, place: place).publicID(tag: attemptTag)
            // Drop the arguments if the reader missed the start of the call, as when the stream was trimmed.
            return sentParts.toolUses.contains { $0.id == id } ? [.toolArguments(id: id, delta: text)] : []
        case .reset: return reset()
        case .changed: return []
        }
    }

    /// Returns the events that update the reader to `stored`. They start with a reset if the output already
    /// sent is not a prefix of `stored`.
    mutating func reconcile(with stored: [Exchange.Part]) -> [AnswerEvent] {
        var events = isPrefix(of: stored) ? [] : reset()
        if !stored.isEmpty { events += start() }
        for (index, part) in stored.enumerated() {
            let old = index < sentParts.count ? sentParts[index] : nil
            switch part {
            case .text(let text):
                if let rest = Self.unsentSuffix(of: text, after: old) { events.append(.text(delta: rest)) }
            case .reasoning(let text):
                if let rest = Self.unsentSuffix(of: text, after: old) {
                    events.append(.reasoning(delta: rest))
                }
            case .tool(let use):
                if old == nil { events.append(.toolStart(id: use.id, name: use.name)) }
                if old != part { events.append(.tool(use: use)) }
            }
        }
        sentParts = stored
        isStored = true
        return events
    }

    private func isPrefix(of stored: [Exchange.Part]) -> Bool {
        guard sentParts.count <= stored.count else { return false }
        return sentParts.indices.allSatisfy { index in
            switch (sentParts[index], stored[index]) {
            case (.text(let old), .text(let new)), (.reasoning(let old), .reasoning(let new)):
                // Compare UTF-8 bytes, because the streamed text can end in the middle of a `Character`.
                index == sentParts.count - 1
                    ? new.utf8.starts(with: old.utf8) : new.utf8.elementsEqual(old.utf8)
            case (.tool(let old), .tool(let new)): old.id == new.id && old.name == new.name
            default: false
            }
        }
    }

    private static func unsentSuffix(of text: String, after old: Exchange.Part?) -> String? {
        let count =
            switch old {
            case .text(let old), .reasoning(let old): old.utf8.count
            case .tool, nil: 0
            }
        return count < text.utf8.count ? String(decoding: text.utf8.dropFirst(count), as: UTF8.self) : nil
    }

    /// Returns a placeholder for a tool call that is not stored yet. The placeholder is `running` but has an
    /// output, so it never compares equal to a stored call.
    private static func placeholderCall(_ id: String, _ name: String) -> Exchange.Part {
        .tool(use: ToolUse(id: id, name: name, arguments: "", state: .running, output: ""))
    }

    private mutating func start() -> [AnswerEvent] {
        defer { hasStarted = true }
        return hasStarted ? [] : [.stepStart]
    }

    private mutating func reset() -> [AnswerEvent] {
        defer { sentParts = [] }
        return sentParts.isEmpty ? [] : [.stepReset]
    }
}
