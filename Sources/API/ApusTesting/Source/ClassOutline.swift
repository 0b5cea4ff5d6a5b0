/// The mutable properties of a class or a Swift actor, as its source declares them.
struct ClassOutline {
    let name: String
    /// Omits computed properties, which may use durable storage.
    private(set) var storedProperties: Set<String> = []
    private var methodBodies: [String: [SourceToken]] = [:]

    static func all(in tokens: [SourceToken]) -> [ClassOutline] {
        tokens.indices.flatMap { index -> [ClassOutline] in
            guard ["class", "actor"].contains(tokens[index].text) else {
                return all(in: tokens[index].children)
            }
            return [ClassOutline(name: tokens.text(at: index + 1), members: tokens.body(after: index))]
        }
    }

    private init(name: String, members: [SourceToken]) {
        self.name = name
        for index in members.indices {
            let member = members.text(at: index + 1)
            if members[index].text == "func" { methodBodies[member] = members.body(after: index) }
            guard members[index].text == "var" else { continue }
            let isComputed = members.declaration(from: index).contains { $0.text == "{" }
            if !isComputed { storedProperties.insert(member) }
        }
    }

    func properties(writtenBy method: String) -> Set<String> {
        storedProperties.intersection(Self.writtenNames(in: methodBodies[method] ?? []))
    }

    private static func writtenNames(in tokens: [SourceToken]) -> [String] {
        tokens.indices.flatMap { index -> [String] in
            let isBare = ![".", "let", "var"].contains(tokens.text(at: index - 1))
            let isOwn = isBare || tokens.has("self", ".", at: index - 2)
            if isOwn, tokens.isWritten(at: index) { return [tokens[index].text] }
            return writtenNames(in: tokens[index].children)
        }
    }
}
