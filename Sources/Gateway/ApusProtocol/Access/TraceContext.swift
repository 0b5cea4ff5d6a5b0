import ApusBase

/// A position in a distributed trace, as defined by [W3C Trace
/// Context](https://www.w3.org/TR/trace-context/).
public struct TraceContext: Hashable, Sendable {
    /// The maximum length of `tracestate`, in bytes. W3C Trace Context recommends supporting this length.
    public static let stateBytesMax = 512

    private let traceHigh: UInt64
    private let traceLow: UInt64
    private let parent: UInt64
    private let flags: UInt8
    /// The vendor-specific `tracestate` value, or `nil` if there is none.
    public private(set) var tracestate: String?

    /// The trace ID, as 32 hexadecimal digits.
    public var traceID: String { traceHigh.hexadecimal(digits: 16) + traceLow.hexadecimal(digits: 16) }
    /// The ID of the caller's span, as 16 hexadecimal digits.
    public var parentID: String { parent.hexadecimal(digits: 16) }
    /// Whether the caller may have recorded the trace.
    public var isSampled: Bool { flags & 1 != 0 }
    /// The value of a `traceparent` header that continues the trace.
    public var traceparent: String { "00-\(traceID)-\(parentID)-\(UInt64(flags).hexadecimal(digits: 2))" }

    /// Parses the `traceparent` and `tracestate` headers. Returns `nil` if `traceparent` is invalid, because
    /// the standard then requires ignoring both headers.
    public init?(traceparent: String, tracestate: String? = nil) {
        let text = Array(traceparent.utf8.prefix(56))
        let dash = UInt8(ascii: "-")
        guard text.count >= 55, text[2] == dash, text[35] == dash, text[52] == dash,
            let version = Self.parseHex(text[0..<2]), version != 0xFF,
            // Allow trailing fields only in versions after 00, which may define them.
            text.count == 55 || (version > 0 && text[55] == dash),
            let high = Self.parseHex(text[3..<19]), let low = Self.parseHex(text[19..<35]), high | low != 0,
            let parent = Self.parseHex(text[36..<52]), parent != 0, let flags = Self.parseHex(text[53..<55])
        else { return nil }
        // Keep only the "sampled" and "random" flags. The standard forbids propagating undefined flags.
        traceHigh = high
        traceLow = low
        self.parent = parent
        self.flags = UInt8(flags & 3)
        self.tracestate = tracestate.flatMap(Self.boundedState).flatMap(Self.validEntries)
    }

    /// Creates the root of a trace that is not sampled.
    package init(unsampled high: UInt64, _ low: UInt64) {
        traceHigh = high
        traceLow = low | 1
        parent = low | 1
        flags = 0
    }

    /// Parses hexadecimal digits, which the standard requires to be lowercase.
    private static func parseHex(_ digits: ArraySlice<UInt8>) -> UInt64? {
        var number: UInt64 = 0
        for digit in digits {
            switch digit {
            case 0x30...0x39: number = number << 4 | UInt64(digit - 0x30)
            case 0x61...0x66: number = number << 4 | UInt64(digit - 0x61 + 10)
            default: return nil
            }
        }
        return number
    }

    /// Truncates `tracestate` to `stateBytesMax` at an entry boundary. Returns `nil` if the result is empty
    /// or is not a valid header value.
    private static func boundedState(_ state: String) -> String? {
        var bytes = Array(state.utf8.prefix(stateBytesMax + 1))[...]
        if bytes.count > stateBytesMax { bytes = bytes[..<(bytes.lastIndex(of: UInt8(ascii: ",")) ?? 0)] }
        guard !bytes.isEmpty, bytes.allSatisfy({ 0x20...0x7E ~= $0 || $0 == 0x09 }) else { return nil }
        return String(decoding: bytes, as: UTF8.self)
    }

    /// Keeps the first 32 well-formed `key=value` entries.
    private static func validEntries(of state: String) -> String? {
        let entries: [Substring] = state.split(separator: ",").filter { entry in
            let parts: [Substring] = entry.drop(while: \.isWhitespace).split(
                separator: "=", omittingEmptySubsequences: false)
            return parts.count == 2 && parts.allSatisfy { 1...256 ~= $0.count }
                && parts[0].allSatisfy { $0.isLowercase || $0.isNumber || "_-*/@".contains($0) }
        }
        return entries.isEmpty ? nil : entries.prefix(32).joined(separator: ",")
    }

    func encode(into writer: inout ByteWriter) {
        writer.fixed(traceHigh)
        writer.fixed(traceLow)
        writer.fixed(parent)
        writer.byte(flags)
        writer.string(tracestate ?? "")
    }

    init(from reader: inout ByteReader) throws(WireError) {
        traceHigh = try reader.fixed()
        traceLow = try reader.fixed()
        parent = try reader.fixed()
        flags = try reader.byte()
        tracestate = Self.boundedState(try reader.string())
    }
}
