import ApusModels

/// Assembles tool calls from the pieces in a chat completions stream.
///
/// OpenAI identifies a call by `index`. Gemini omits the index and sometimes the ID, and some versions of
/// Ollama give every call the index 0.
struct OpenAIToolCalls: Sendable {
    private struct Call {
        var index: Int?
        /// The ID that the server sent, if any.
        var serverID: String?
        var id: String
        var name: String?
        var arguments = StreamedText()
        var unknownFields = UnknownFields()

        var hasCompleteArguments: Bool {
            arguments.text.utf8.last == UInt8(ascii: "}") && RawJSON(parsing: arguments.text) != nil
        }
    }

    private static let knownFields: Set<String> = ["index", "id", "type", "function"]
    private static let comparedDepthMax: Int = 32

    private let idPrefix: String
    private var calls: [Call] = []

    init(idPrefix: String) { self.idPrefix = idPrefix }

    mutating func consume(_ json: RawJSON) throws(ModelError) -> [ModelDelta] {
        let piece = json.fields
        let function = piece["function"]?.fields ?? [:]
        let index = piece["index"]?.integer
        let id = piece["id"]?.nonEmptyString
        let name = function["name"]?.nonEmptyString
        let arguments = function["arguments"] ?? ""
        if let repeated = repeatedCallIndex(index: index, id: id, name: name, arguments: arguments) {
            calls[repeated].unknownFields.merge(json, except: Self.knownFields)
            return []
        }
        let place =
            continuedCallIndex(index: index, id: id, name: name, hasArguments: arguments != "") ?? calls.count
        if place == calls.count {
            try ResponseLimits.check(parts: calls.count + 1)
            var unique = id ?? "\(idPrefix)_\(place)"
            while calls.contains(where: { $0.id == unique }) { unique += "_\(place)" }
            calls.append(Call(index: index, serverID: id, id: unique))
        }
        calls[place].unknownFields.merge(json, except: Self.knownFields)
        // Some servers send the arguments as an object instead of a string.
        var added =
            arguments.isObject
            ? calls[place].arguments.append(text: arguments.description)
            : calls[place].arguments.append(arguments)
        var deltas: [ModelDelta] = []
        if calls[place].name == nil {
            guard let name else { return [] }
            calls[place].name = name
            added = calls[place].arguments.text
            deltas.append(.toolCallStart(id: calls[place].id, name: name))
        }
        if !added.isEmpty { deltas.append(.toolCallArguments(id: calls[place].id, text: added)) }
        return deltas
    }

    /// Returns the position in `calls` of the finished call that a fragment repeats as a whole, as the last
    /// chunk of some servers does. Without an ID, an equal fragment is another call.
    private func repeatedCallIndex(index: Int?, id: String?, name: String?, arguments: RawJSON) -> Int? {
        guard let id, let name else { return nil }
        let text: String? = arguments.isObject ? arguments.description : arguments.string
        return calls.firstIndex { call in
            guard call.index == index, call.serverID == id, call.name == name, call.hasCompleteArguments,
                let repeated = text.flatMap(RawJSON.init(parsing:)),
                let original = RawJSON(parsing: call.arguments.text)
            else { return false }
            return Self.areEquivalent(original, repeated)
        }
    }

    /// Compares values regardless of their spacing, escapes and member order, which a server changes if it
    /// encodes the arguments again.
    private static func areEquivalent(_ left: RawJSON, _ right: RawJSON, depth: Int = 0) -> Bool {
        if left == right { return true }
        guard depth < comparedDepthMax else { return false }
        if let elements = left.elements, let others = right.elements {
            return elements.elementsEqual(others) { areEquivalent($0, $1, depth: depth + 1) }
        }
        if let members = left.members, let others = right.members {
            return members.sorted { $0.name < $1.name }.elementsEqual(others.sorted { $0.name < $1.name }) {
                $0.name == $1.name && areEquivalent($0.value, $1.value, depth: depth + 1)
            }
        }
        return left.string != nil && left.string == right.string
    }

    /// Returns the position in `calls` of the call that a fragment continues, or `nil` if the fragment starts
    /// a new call.
    private func continuedCallIndex(index: Int?, id: String?, name: String?, hasArguments: Bool) -> Int? {
        let sameIndex = calls.indices.filter { index == nil || calls[$0].index == index }
        guard let place = sameIndex.last(where: { id != nil && calls[$0].serverID == id }) ?? sameIndex.last
        else {
            // A fragment with only metadata, such as a signature, belongs to an existing call even if its
            // index is new.
            guard id == nil, name == nil, !hasArguments, let index else { return nil }
            return calls.indices.contains(index) ? index : calls.indices.last
        }
        guard let name, let known = calls[place].name else { return place }
        let hasOtherID = id != nil && id != calls[place].serverID
        if name != known || hasOtherID { return nil }
        let startsNewArguments = hasArguments && calls[place].hasCompleteArguments
        return startsNewArguments ? nil : place
    }

    func toolCalls(isTruncated isCutShort: Bool) throws(ModelError) -> [ToolCall] {
        if !isCutShort, calls.contains(where: { $0.name == nil && !$0.arguments.text.isEmpty }) {
            throw ModelError(.invalidResponse, "a tool call has no name")
        }
        return calls.compactMap { call in
            call.name.map {
                ToolCall(
                    id: call.id, name: $0, streamed: call.arguments.text, isCutShort: isCutShort,
                    fields: call.unknownFields.providerFields(OpenAIRequest.provider))
            }
        }
    }
}
