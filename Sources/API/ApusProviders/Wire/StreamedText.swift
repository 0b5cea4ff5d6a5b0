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
        if leadSurrogate == nil, let piece = json.exactString { return append(text: piece) }
        var units = (leadSurrogate.take().map { [$0] } ?? []) + json.codeUnits
        if let last = units.last, UTF16.isLeadSurrogate(last) { leadSurrogate = units.removeLast() }
        return append(text: String(decoding: units, as: UTF16.self))
    }

    mutating func append(text piece: String) -> String {
        text += piece
        return piece
    }
}
