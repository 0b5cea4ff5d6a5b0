extension PayloadCoding {
    /// Returns the members of an input that `type` does not read, provided that it also misses an optional
    /// member, as after a misspelling. Runs user code.
    package static func suspectMembers<Value: Codable>(in input: [UInt8], of type: Value.Type) -> [String] {
        guard let trace = try? trace(type, in: input) else { return [] }
        guard trace.all.contains(where: { !$0.missingNames.isEmpty }) else { return [] }
        let unread = try? UnreadValues(in: input, trace: trace, removed: [])
        return unread?.paths.sorted() ?? []
    }
}
