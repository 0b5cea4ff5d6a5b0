import ApusModels

/// The rules that Mistral's API and chat templates add to OpenAI chat completions.
enum MistralRules {
    static func validate(_ messages: [RawJSON]) throws(Rejection) {
        let roles: [String] = messages.map { $0["role"]?.string ?? "" }
        try require(["user", "tool"].contains(roles.last), "the last role must be user or tool")
        for (previous, role) in zip(roles, roles.dropFirst()) {
            try require(previous != "tool" || role != "user", "a user message cannot follow a tool result")
        }
        // The templates skip tool calls and their results when they check the order.
        let turns: [RawJSON] = messages.filter {
            $0["tool_calls"] == nil && ["user", "assistant"].contains($0["role"]?.string)
        }
        for (index, turn) in turns.enumerated() {
            let expected: String = index.isMultiple(of: 2) ? "user" : "assistant"
            try require(turn["role"]?.string == expected, "user and assistant roles must alternate")
        }
        var ids: Set<String> = []
        for call in messages.flatMap({ $0["tool_calls"]?.elements ?? [] }) {
            let id: String = call["id"]?.string ?? ""
            let isValid: Bool = id.count == 9 && id.allSatisfy { $0.isASCII && ($0.isLetter || $0.isNumber) }
            try require(isValid && ids.insert(id).inserted, "a call ID must be nine unique letters or digits")
        }
    }
}
