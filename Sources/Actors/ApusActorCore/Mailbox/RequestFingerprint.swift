import ApusBase
import ApusProtocol

/// Identifies the request for which an idempotency key was used, and the caller who sent it.
///
/// Fingerprints are stored, so the hash functions must never change. They detect mistakes and are not
/// cryptographic: a collision makes a different request look like a retry.
package struct RequestFingerprint: Hashable, Sendable {
    /// The form in which numbers, and strings that contain only a number, are hashed.
    package enum NumberForm: Sendable, CaseIterable {
        /// All spellings of a number are equal. Nodes store this form from format version 8.
        case byValue
        /// The form that nodes store before format version 8.
        case asWritten
        /// Never stored. It matches `asWritten` if the first request had numbers where its retry has text.
        case unquoted
    }

    /// The hash of the operation, its name and its body.
    package var requestHash: UInt64
    /// The hash of the caller's identity; nil if the request did not carry one.
    package var callerHash: UInt64?

    /// Creates the fingerprint of a request.
    ///
    /// - Parameters:
    ///   - names: The operation and its parameters, compared as bytes.
    ///   - json: The request body. Whitespace and the order of object members are ignored, because they can
    ///     differ between retries.
    ///   - caller: The caller's identity, if known.
    ///   - numbers: The form of the body's numbers.
    package init(names: [String], json: [UInt8], caller: String?, numbers: NumberForm = .asWritten) {
        let bodyHash = Self.hash(json: json, numbers: numbers)
        requestHash = names.reduce(bodyHash) { Self.combine($0, XXH64.hash(Array($1.utf8))) }
        self.callerHash = caller.map { XXH64.hash(Array($0.utf8)) }
    }

    /// Returns whether `other` is a retry of this request. Callers are compared only if both fingerprints
    /// include one.
    package func matches(_ other: RequestFingerprint) -> Bool {
        requestHash == other.requestHash
            && (callerHash == nil || other.callerHash == nil || callerHash == other.callerHash)
    }

    init(from reader: inout ByteReader) throws(WireError) {
        requestHash = try reader.fixed(UInt64.self)
        callerHash = try reader.optional { reader throws(WireError) in try reader.fixed(UInt64.self) }
    }

    func write(to writer: inout ByteWriter) {
        writer.fixed(requestHash)
        writer.optional(callerHash) { $0.fixed($1) }
    }

    /// An array or object whose closing bracket has not been read yet.
    private struct Container {
        var isObject = false
        /// The sum of the hashes of an object's finished members. Addition makes it independent of their
        /// order.
        var memberHashSum: UInt64 = 0
        /// The running hash of an array's elements, or of the name and value of an object's current member.
        var runningHash: UInt64 = 0
    }

    /// Hashes JSON in one pass. Malformed input produces an arbitrary hash instead of trapping.
    private static func hash(json: [UInt8], numbers: NumberForm) -> UInt64 {
        var open = Container()
        var parents = [Container]()
        var index = 0
        while index < json.count {
            var end = index + 1
            switch Unicode.Scalar(json[index]) {
            case " ", "\t", "\n", "\r", ":": break
            case "{", "[":
                parents.append(open)
                open = Container(isObject: json[index] == UInt8(ascii: "{"))
            case ",":
                if open.isObject {
                    open.memberHashSum = open.memberHashSum &+ open.runningHash
                    open.runningHash = 0
                }
            case "}", "]":
                let value = combine(open.isObject ? 1 : 2, open.memberHashSum &+ open.runningHash)
                open = parents.popLast() ?? Container()
                open.runningHash = combine(open.runningHash, value)
            default:
                end = endOfScalar(at: index, in: json)
                let isName = open.isObject && open.runningHash == 0
                let scalar = spelling(of: json[index..<end], as: isName ? .asWritten : numbers)
                let value = scalar.withUnsafeBytes { XXH64.hash($0) }
                open.runningHash = combine(open.runningHash, value)
            }
            index = end
        }
        return open.runningHash
    }

    private static func spelling(of scalar: ArraySlice<UInt8>, as form: NumberForm) -> ArraySlice<UInt8> {
        let content = scalar.first == UInt8(ascii: "\"") ? scalar.dropFirst().dropLast() : scalar
        guard form != .asWritten, let digits = JSONNumber.plainDigits(content) else { return scalar }
        return form == .byValue ? digits[...] : content
    }

    private static func endOfScalar(at start: Int, in json: [UInt8]) -> Int {
        var end = start + 1
        guard json[start] == UInt8(ascii: "\"") else {
            while end < json.count, json[end] > UInt8(ascii: " "), !",]}".utf8.contains(json[end]) {
                end += 1
            }
            return end
        }
        while end < json.count, json[end] != UInt8(ascii: "\"") {
            end += json[end] == UInt8(ascii: "\\") ? 2 : 1
        }
        return min(end + 1, json.count)
    }

    private static func combine(_ first: UInt64, _ second: UInt64) -> UInt64 {
        withUnsafeBytes(of: second.littleEndian) { XXH64.hash($0, seed: first) }
    }
}
