import ApusProtocol

extension Claims {
    /// Returns a string claim. Pass several names to read a member of a nested object.
    public func string(_ path: String...) -> String? { value(at: path) }

    /// Returns a claim as an array of strings. A single string becomes one element. The array is empty if the
    /// claim is missing or has another type.
    public func strings(_ path: String...) -> [String] {
        value(at: path) ?? (value(at: path) as String?).map { [$0] } ?? []
    }

    /// Returns a Boolean claim, such as `email_verified`.
    public func bool(_ path: String...) -> Bool? { value(at: path) }

    /// Returns an integer claim.
    public func integer(_ path: String...) -> Int? { value(at: path) }

    /// Decodes all claims as one value.
    public func decode<Value: Decodable>(_ type: Value.Type) throws -> Value {
        try PayloadCoding.decode(type, from: json)
    }

    private func value<Value: Decodable>(at path: [String]) -> Value? {
        var bytes = json
        for name in path {
            guard let member = try? JSONSlice.members(of: bytes.span)[name] else { return nil }
            bytes = member.payload(in: bytes.span).bytes
        }
        return try? PayloadCoding.decode(Value.self, from: bytes)
    }
}
