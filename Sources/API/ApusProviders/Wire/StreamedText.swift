import ApusModels

/// Text that arrives as a sequence of JSON strings.
///
/// Servers that count in UTF-16 can split a surrogate pair between two strings.
struct StreamedText: Sendable {
    private(set) var text = ""
    private var leadSurrogate: UInt16?

    /// Appends a JSON string, and returns the text that was added. Other JSON values are ignored.
    mutating func append(_ json: RawJSON?) -> String {
        guard let json, json.bytes.first == UInt8(ascii: "\"") else { return "" }
        if leadSurrogate == nil, let piece = json.string { return append(text: piece) }
        var units = (leadSurrogate.take().map { [$0] } ?? []) + Self.codeUnits(of: json)
        if let last = units.last, UTF16.isLeadSurrogate(last) { leadSurrogate = units.removeLast() }
        return append(text: String(decoding: units, as: UTF16.self))
    }

    mutating func append(text piece: String) -> String {
        text += piece
        return piece
    }

    private static func codeUnits(of string: RawJSON) -> [UInt16] {
        var units: [UInt16] = []
        var rest = string.bytes.dropFirst().dropLast()
        while !rest.isEmpty {
            if rest.starts(with: #"\u"#.utf8) {
                units.append(
                    UInt16(String(decoding: rest.prefix(6).dropFirst(2), as: UTF8.self), radix: 16) ?? 0)
                rest = rest.dropFirst(6)
                continue
            }
            let backslash = UInt8(ascii: "\\")
            let run = rest.first == backslash ? rest.prefix(2) : rest.prefix { $0 != backslash }
            let quote = [UInt8(ascii: "\"")]
            units += (RawJSON(bytes: quote + run + quote)?.string ?? "").utf16
            rest = rest.dropFirst(run.count)
        }
        return units
    }
}
