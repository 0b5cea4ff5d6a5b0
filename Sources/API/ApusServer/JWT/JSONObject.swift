import ApusProtocol

/// The members of a JSON object in a token or a key set.
struct JSONObject {
    let bytes: [UInt8]
    private let members: [String: JSONSlice]

    /// Parses an object. Returns nil if the JSON is invalid or has a duplicate member, which different
    /// parsers could interpret differently.
    init?(_ bytes: [UInt8]) {
        guard (try? JSONScanner.validate(bytes.span)) != nil,
            let members = try? JSONSlice.members(of: bytes.span)
        else { return nil }
        (self.bytes, self.members) = (bytes, members)
    }

    var names: some Collection<String> { members.keys }

    /// Whether the member exists and is not `null`.
    func contains(_ name: String) -> Bool { members[name]?.isNull(in: bytes.span) == false }
    func string(_ name: String) -> String? { members[name]?.string(in: bytes.span) }
    /// Returns a member that is a string or an array of strings, as an array.
    func strings(_ name: String) -> [String]? { members[name]?.strings(in: bytes.span) }
    func object(_ name: String) -> JSONObject? { members[name].flatMap { Self(Array(bytes[$0.range])) } }

    /// Returns a string member, or nil if it is empty. Some providers write an absent member as an empty
    /// string.
    func nonEmptyString(_ name: String) -> String? { string(name).flatMap { $0.isEmpty ? nil : $0 } }

    /// Returns the string member named `path`. If no such member exists, treats `path` as a nested path such
    /// as `org.id`.
    func string(atPath path: String) -> String? {
        guard !contains(path), let dot = path.firstIndex(of: ".") else { return string(path) }
        return object(String(path[..<dot]))?.string(atPath: String(path[dot...].dropFirst()))
    }

    func number(_ name: String) -> Double? {
        members[name].flatMap { Double(String(decoding: bytes[$0.range], as: UTF8.self)) }
    }

    /// Returns the objects in an array member, skipping elements of other types.
    func objects(_ name: String) -> [JSONObject]? {
        guard let place = members[name]?.range, bytes[place.lowerBound] == UInt8(ascii: "["),
            let elements = try? JSONScanner.elements(bytes.span, in: place)
        else { return nil }
        return elements.compactMap { Self(Array(bytes[$0])) }
    }
}
