extension RawJSON {
    /// Returns this object with the members of `changes` replaced or appended.
    package func merging(_ changes: RawJSON) -> RawJSON {
        let extra = changes.members ?? []
        guard !extra.isEmpty else { return self }
        let names = Set(extra.map(\.name))
        return .object(((members ?? []).filter { !names.contains($0.name) } + extra).map { ($0, $1) })
    }

    /// Whether JSON parsers may interpret the value differently, because it contains a duplicate key or an
    /// unpaired surrogate.
    package var isAmbiguous: Bool {
        switch bytes[0] {
        case UInt8(ascii: "{"): members?.contains { $0.value.isAmbiguous } ?? true
        case UInt8(ascii: "["): elements?.contains(where: \.isAmbiguous) ?? true
        case UInt8(ascii: "\""): exactString == nil
        default: false
        }
    }

    static func objectSchema(
        _ properties: [(name: String, value: RawJSON?)], required: [String], isOpen: Bool = false
    ) -> RawJSON {
        [
            "type": "object", "properties": .object(properties), "required": .array(required.map(string)),
            "additionalProperties": .boolean(isOpen),
        ]
    }

    /// Whether providers accept this schema in strict mode. Every value must have a type, objects must forbid
    /// additional properties, and only basic keywords and formats may occur. All properties must be required
    /// unless `allowsOptionalFields` is true.
    package func isEnforceable(allowsOptionalFields: Bool) -> Bool {
        let keywords: Set = [
            "type", "properties", "required", "additionalProperties", "items", "anyOf", "enum", "format",
            "description", "title",
        ]
        let formats: [RawJSON?] = [nil, "uuid", "date-time", "date", "time", "email"]
        guard self["type"]?.string != nil || self["anyOf"] != nil, formats.contains(self["format"]),
            keywords.isSuperset(of: (members ?? []).map(\.name))
        else { return false }
        var parts = (self["properties"]?.members ?? []).map(\.value)
        if self["type"] == "object" {
            guard self["additionalProperties"] == false,
                allowsOptionalFields || self["required"]?.elements?.count == parts.count
            else { return false }
        }
        if self["type"] == "array" { parts.append(self["items"] ?? [:]) }
        parts += self["anyOf"]?.elements ?? []
        return parts.allSatisfy { $0.isEnforceable(allowsOptionalFields: allowsOptionalFields) }
    }

    /// Describes how `value` violates this schema, for violations that `Decodable` ignores or reports
    /// unclearly. Returns nil if there is no such violation.
    /// - Parameter isDecodable: Whether `value` was decoded successfully. If so, only the violations that
    ///   decoding ignores are reported.
    func violation(by value: RawJSON, at path: [String] = [], root: RawJSON, isDecodable: Bool) -> String? {
        func check(_ schema: RawJSON?, _ value: RawJSON, _ name: String...) -> String? {
            let target = schema?["$ref"]?.string?.split(separator: "/").last.flatMap {
                root["$defs"]?[String($0)]
            }
            return (target ?? schema)?.violation(
                by: value, at: path + name, root: root, isDecodable: isDecodable)
        }
        guard !value.isNull else { return nil }
        let subject = path.isEmpty ? "the value" : "\"\(path.joined(separator: "."))\""
        if let options = self["anyOf"]?.elements?.filter({ $0["type"] != "null" }) {
            let found = options.map { check($0, value) }
            return found.contains(nil) ? nil : found.compactMap(\.self).first
        }
        if self["format"] == "date-time", value.string == nil {
            return "\(subject) must be an RFC 3339 string"
        }
        if !isDecodable {
            if let allowed = self["enum"],
                allowed.elements?.contains(where: {
                    let isSameString = $0.string != nil && $0.string == value.string
                    return $0 == value || isSameString
                }) == false
            {
                return "\(subject) must be one of \(allowed)"
            }
            if self["type"] == "integer", value.integer == nil { return "\(subject) must be an integer" }
        }
        let properties = self["properties"]
        let others = self["additionalProperties"]
        let items = self["items"]
        for (name, member) in value.members ?? [] {
            if isDecodable, others == false, properties?[name] == nil, let known = properties?.members,
                !known.isEmpty
            {
                return "\(subject) has no field \"\(name)\"; use \(known.map(\.name).joined(separator: ", "))"
            }
            if let found = check(properties?[name] ?? others, member, name) { return found }
        }
        for (index, element) in (value.elements ?? []).enumerated() {
            if let found = check(items, element, "\(index)") { return found }
        }
        return nil
    }
}
