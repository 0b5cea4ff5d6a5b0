import Apus
import ApusModels
import Synchronization

/// A value in the durable stream of one step of an answer.
///
/// The stream contains only the output that the database does not have yet. Readers take everything else
/// from the database, so a stream may expire while the answer waits for days.
enum LiveEvent: Codable, Sendable {
    case text(text: String)
    case reasoning(text: String)
    case callStart(place: Int, name: String, tag: String)
    case callArguments(place: Int, text: String)
    /// A new model attempt is starting, so readers must discard the step's earlier output.
    case reset
    /// The step's rows in the database have changed.
    case changed
}

extension MessageKey {
    /// The stream of this step. It ends when the next step begins or the answer ends.
    var stream: DurableStream<LiveEvent> {
        DurableStream("chat-\(exchange)-\(position)", bytesMax: 32 << 20, retention: .minutes(1))
    }
}

/// Writes the deltas of one attempt to the stream of its step.
final class LiveWriter: Sendable {
    /// The maximum text size of one event. It fits the stream's value limit even if every byte is escaped.
    private static let pieceBytesMax = 32 << 10

    /// A random suffix for the public IDs of this attempt's tool calls, which distinguishes them from those
    /// of other attempts.
    let tag = String(UInt32.random(in: 1 << 28 ... .max), radix: 16)
    private let stream: DurableStream<LiveEvent>
    private let callIDs = Mutex<[String]>([])

    init(_ step: MessageKey) { stream = step.stream }

    func write(_ delta: ModelDelta, in attempt: StepAttempt) async throws {
        for event in events(for: delta) { try await attempt.emit(event, to: stream) }
    }

    private func events(for delta: ModelDelta) -> [LiveEvent] {
        switch delta {
        case .text(let text): return text.pieces(bytesMax: Self.pieceBytesMax).map { .text(text: $0) }
        case .reasoning(let text):
            return text.pieces(bytesMax: Self.pieceBytesMax).map { .reasoning(text: $0) }
        case .toolCallStart(let id, let name):
            let place = callIDs.withLock { ids in
                ids.append(id)
                return ids.count - 1
            }
            return [.callStart(place: place, name: name.truncated(to: 256), tag: tag)]
        case .toolCallArguments(let id, let text):
            guard let place = callIDs.withLock({ $0.lastIndex(of: id) }) else { return [] }
            return text.pieces(bytesMax: Self.pieceBytesMax).map { .callArguments(place: place, text: $0) }
        case .usage, .keepAlive: return []
        }
    }
}

extension StreamContents<LiveEvent> {
    /// The text and reasoning that readers display, including the output of an interrupted attempt.
    var shownParts: [MessagePart] {
        var parts: [Exchange.Part] = []
        for event in events {
            guard case .value(let value, _) = event.kind else { continue }
            switch value {
            case .text(let text): parts.merge(.text(text: text))
            case .reasoning(let text): parts.merge(.reasoning(text: text))
            case .reset: parts = []
            case .callStart, .callArguments, .changed: continue
            }
        }
        return parts.compactMap { part in
            switch part {
            case .text(let text): .text(text)
            case .reasoning(let text): .reasoning(Reasoning(text: text))
            case .tool: nil
            }
        }
    }
}
