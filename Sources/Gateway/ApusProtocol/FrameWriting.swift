import ApusBase

/// Writes the members of a WebSocket frame. A `nil` value is omitted. The caller appends the closing brace.
extension [UInt8] {
    /// Appends `{"type":"…"`, followed by the frame's ID.
    mutating func beginFrame(_ type: String, id: UInt64?) {
        JSONWriter.append(raw: "{\"type\":\"", to: &self)
        JSONWriter.append(raw: type, to: &self)
        append(UInt8(ascii: "\""))
        append(.id, id)
    }

    mutating func append(_ field: Envelope.Field, _ text: String?) {
        guard let text else { return }
        beginMember(field)
        JSONWriter.append(string: text, to: &self)
    }

    mutating func append(_ field: Envelope.Field, _ integer: UInt64?) {
        guard let integer else { return }
        beginMember(field)
        JSONWriter.append(integer: integer, to: &self)
    }

    mutating func append(_ field: Envelope.Field, _ json: Payload?) {
        guard let json else { return }
        beginMember(field)
        append(contentsOf: json.bytes)
    }

    mutating func append(_ field: Envelope.Field, _ flag: Bool) {
        beginMember(field)
        JSONWriter.append(raw: flag ? "true" : "false", to: &self)
    }

    /// Appends `,"kind":"…","key":["…"]`.
    mutating func append(address: ActorAddress) {
        append(.kind, address.kind.name)
        JSONWriter.append(raw: ",\"key\":[", to: &self)
        for (index, part) in address.key.parts.enumerated() {
            if index > 0 { append(UInt8(ascii: ",")) }
            JSONWriter.append(string: part, to: &self)
        }
        append(UInt8(ascii: "]"))
    }

    mutating func beginMember(_ field: Envelope.Field) {
        JSONWriter.append(raw: ",\"", to: &self)
        JSONWriter.append(raw: field.rawValue, to: &self)
        JSONWriter.append(raw: "\":", to: &self)
    }
}
