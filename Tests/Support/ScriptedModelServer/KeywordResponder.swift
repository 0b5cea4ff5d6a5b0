import ApusModels

/// The default responder. Its reply depends only on the conversation, so a retry receives the same content.
package enum KeywordResponder {
    /// The reply to a prompt that contains the word "story". It is long enough for a test to interrupt the
    /// stream.
    package static let story = """
        A swift left its nest in August and did not land for ten months. It ate in the air, drank from \
        lakes without stopping, and slept in short glides high above the clouds. It crossed the sea, the \
        desert and the forest, and it never lost track of where it had been. Storms pushed it off course \
        more than once, but each time it resumed from the last place that it remembered. In May it \
        returned to the same roof, found the same gap under the same tile, and folded its wings. The end.
        """

    /// Calls the tools that the prompt mentions. If the conversation already has tool results, it reports
    /// them instead. If no tool is mentioned, it echoes the prompt.
    ///
    /// A prompt mentions `getWeather` if it contains "weather", and `add_note` if it contains "note".
    @Sendable package static func reply(to conversation: Conversation) -> ScriptedReply {
        let words = Set(conversation.prompt.lowercased().split { !$0.isLetter })
        let mentioned = conversation.tools.filter { tool in
            keywords(of: tool.name).contains { words.contains($0) || words.contains($0 + "s") }
        }
        if conversation.results.isEmpty, !mentioned.isEmpty {
            let calls = mentioned.map {
                ScriptedReply.Call(
                    $0.name, example(of: $0.schema, named: "", conversation.prompt).description)
            }
            return ScriptedReply(calls: calls)
        }
        if let schema = conversation.outputSchema {
            return ScriptedReply(text: example(of: schema, named: "", conversation.prompt).description)
        }
        if !conversation.results.isEmpty {
            return ScriptedReply(text: "The result is: \(conversation.results.joined(separator: "; "))")
        }
        return ScriptedReply(
            text: words.contains("story") ? story : "You said: \(conversation.prompt.prefix(500))")
    }

    private static func keywords(of name: String) -> [Substring] {
        let spaced = name.map { $0.isUppercase ? " \($0)" : "\($0)" }.joined().lowercased()
        return spaced.split { !$0.isLetter }.filter { $0.count > 3 }
    }

    private static func words(of text: Substring) -> [Substring] {
        text.split { !$0.isLetter && !$0.isNumber && $0 != "-" }
    }

    /// Returns a value that matches a schema, using words and numbers from the prompt.
    private static func example(of schema: RawJSON, named name: String, _ prompt: String) -> RawJSON {
        let words = Self.words(of: prompt[...])
        if let choices = schema["enum"]?.elements {
            return choices.first { words.contains($0.string?[...] ?? "") } ?? choices.first ?? .null
        }
        if let first = schema["anyOf"]?.elements?.first { return example(of: first, named: name, prompt) }
        switch schema["type"]?.string {
        case "object":
            let properties = schema["properties"]?.members ?? []
            return .object(properties.map { ($0, example(of: $1, named: $0, prompt)) })
        case "array": return .array([example(of: schema["items"] ?? [:], named: name, prompt)])
        case "integer", "number": return .integer(words.lazy.compactMap { Int($0) }.first ?? 1)
        case "boolean": return true
        default:
            // Unless the property is free text, pick a name or an ID from the prompt, such as "Paris" or
            // "A-17".
            let sentences = prompt.split { ".?!".contains($0) }
            let term = sentences.flatMap { Self.words(of: $0).dropFirst() }
                .first { $0.count > 1 && $0.contains { $0.isUppercase || $0.isNumber } }
            let isFreeText = ["text", "note", "fact", "reason", "message", "query", "task"].contains(name)
            return .string(isFreeText ? prompt : String(term ?? words.last ?? ""))
        }
    }
}
