import ApusProtocol

/// Reads the members of a token or a key set. Parse them with `Payload.allMembers`, which rejects a duplicate
/// member, because different parsers could interpret it differently.
extension [String: Payload] {
    /// Whether the member exists and is not `null`.
    func has(_ name: String) -> Bool {
        guard let value = self[name] else { return false }
        return value != .null
    }

    /// Returns a string member, or nil if it is empty. Some providers write an absent member as an empty
    /// string.
    func nonEmptyString(_ name: String) -> String? { self[name]?.string?.nonEmpty }

    /// Returns the string member named `path`. If no such member exists, treats `path` as a nested path such
    /// as `org.id`.
    func string(atPath path: String) -> String? {
        guard !has(path), let dot = path.firstIndex(of: ".") else { return self[path]?.string }
        return try? self[String(path[..<dot])]?.allMembers().string(atPath: String(path[dot...].dropFirst()))
    }

    func number(_ name: String) -> Double? { self[name].flatMap { Double($0.text) } }
}
