import Apus
import ApusBase
import ApusModels

/// Turns the events of one streamed response into deltas and a final message, without I/O.
package protocol ResponseDecoder: Sendable {
    /// Whether the protocol's last event has arrived.
    var hasEnded: Bool { get }

    mutating func consume(_ event: ServerSentEvent) throws(ModelError) -> [ModelDelta]

    /// Returns the complete response. Throws if the stream ended without a finish reason.
    func response() throws(ModelError) -> ModelResponse
}

/// Bounds the memory that one response can use.
struct ResponseLimits: Sendable {
    static let partsMax = 1_024
    /// The maximum size of a response stream: about 400,000 tokens, at roughly 300 bytes per token event.
    private static let streamBytesMax = 128 << 20
    private var streamBytes = 0

    /// Parses an event's data as JSON. Throws if the data is invalid or the stream exceeds its size limit.
    mutating func countAndParse(event: ServerSentEvent) throws(ModelError) -> RawJSON {
        streamBytes += event.data.utf8.count
        guard streamBytes <= Self.streamBytesMax else {
            throw ModelError(
                .invalidResponse, "the response exceeds \(Self.streamBytesMax) bytes", retryAdvice: .never)
        }
        guard let json = RawJSON(parsing: event.data) else {
            throw ModelError(.invalidResponse, "an event is not valid JSON: \(event.data.prefix(200))")
                .shown(as: "an event is not valid JSON")
        }
        return json
    }

    static func check(parts count: Int) throws(ModelError) {
        guard count > partsMax else { return }
        throw ModelError(.invalidResponse, "the response has more than \(partsMax) parts")
    }
}

extension RawJSON {
    /// An object's non-null members, keyed by name. Use it to read several members with a single scan.
    package var fields: [String: RawJSON] {
        Dictionary((members ?? []).filter { !$0.value.isNull }, uniquingKeysWith: { first, _ in first })
    }

    /// The string value, or `nil` if this value is an empty string or not a string.
    var nonEmptyString: String? { string.flatMap { $0.isEmpty ? nil : $0 } }

    /// A token count, limited so that no sum of counts overflows.
    var tokenCount: Int? { integer.map { min(max(0, $0), 1 << 30) } }

    /// Returns an object that contains `members` and the members of `overrides`. If a name occurs in both,
    /// `overrides` takes precedence.
    package static func object(
        _ members: [(name: String, value: RawJSON?)], overriddenBy overrides: RawJSON
    ) -> Self {
        let extra = overrides.members ?? []
        let names = Set(extra.map(\.name))
        return .object(members.filter { !names.contains($0.name) } + extra.map { ($0.name, $0.value) })
    }

    /// Returns a request body that merges `members` with a model's `extraBody`. The `tools` and `include`
    /// arrays are concatenated, and objects are merged. Other values in `extraBody`, including
    /// `response_format`, replace those in `members`.
    static func body(_ members: [(name: String, value: RawJSON?)], adding extraBody: RawJSON) -> Self {
        let changes = (extraBody.members ?? []).map { name, extra -> (name: String, value: RawJSON?) in
            let own = members.first { $0.name == name }?.value
            if ["tools", "include"].contains(name), let own = own?.elements, let more = extra.elements {
                return (name, .array(own + more.filter { !own.contains($0) }))
            }
            guard extra.isObject, name != "response_format", let own, own.isObject else {
                return (name, extra)
            }
            // Keep the request's own `tool_choice` instead of merging it with the value in `extraBody`.
            return (name, name == "tool_choice" ? own : own.merging(extra))
        }
        return .object(members, overriddenBy: .object(changes))
    }
}

extension ToolCall {
    /// Creates a tool call from its streamed arguments. The call is marked as truncated if the response ended
    /// early and the arguments are not valid JSON.
    init(id: String, name: String, streamed text: String, isCutShort: Bool, fields: ProviderFields?) {
        self.init(
            id: id, name: name, arguments: text.isEmpty ? "{}" : text,
            isTruncated: isCutShort && RawJSON(parsing: text) == nil, providerFields: fields)
    }

    /// The arguments to include in later requests. Invalid arguments become an empty object, because servers
    /// would otherwise reject the whole conversation.
    var argumentsObject: RawJSON {
        RawJSON(parsing: arguments).flatMap { $0.isObject && !$0.isAmbiguous ? $0 : nil } ?? [:]
    }
}
