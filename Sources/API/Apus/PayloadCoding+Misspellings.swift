extension PayloadCoding {
    /// Returns the members of an input that `type` does not read, provided that it also misses an optional
    /// member, as after a misspelling. Runs user code.
    package static func suspectMembers<Value: Codable>(in input: [UInt8], of type: Value.Type) -> [String] {
        let trace = try? NumberText.accepting(for: type, in: input) {
            // A trace ignores errors, so decode first to skip an invalid input.
            _ = try decode(type, from: input)
            return try Self.trace(type, in: input)
        }
        guard let trace else { return [] }
        guard trace.all.contains(where: { !$0.missingNames.isEmpty }) else { return [] }
        let unread = try? UnreadValues(in: input, trace: trace, removed: [])
        return unread?.paths.sorted() ?? []
    }
}
