import ApusWorkflowCore

/// Matches the items of a `forEach` to recorded values whose JSON differs in each encoding.
///
/// It compares decoded values as `TypedJSON` does, but decodes each recorded value only once.
struct RandomEncodings {
    private typealias Candidate = (json: [UInt8], value: Any)
    /// The unmatched values in reverse order, grouped by their hash if they have one.
    private typealias Candidates = [Int?: [Candidate]]

    private let recorded: [[UInt8]]
    private var candidatesByType: [ObjectIdentifier: Candidates] = [:]

    init(_ recorded: [[UInt8]]) { self.recorded = recorded }

    /// Whether a second encoding of the value differs from `json`, as it does for an encrypted value.
    static func isRandom(_ json: [UInt8], of value: any Encodable) -> Bool {
        (try? PayloadCoding.encode(value)) != json
    }

    /// Whether a history entry has room for the encodings.
    static func fit(_ encodings: [[UInt8]]) -> Bool {
        let byteCount: Int = encodings.reduce(0) { $0 + $1.count }
        return encodings.count <= FanOutItems.randomEncodingsMax && byteCount <= RecordedValue.bytesMax
    }

    /// Removes and returns the first recorded JSON of an equal value.
    mutating func take(matching json: [UInt8], of value: any Encodable) -> [UInt8]? {
        guard let type = type(of: value) as? any Decodable.Type, Self.isRandom(json, of: value) else {
            return nil
        }
        return take(matching: json, as: type)
    }

    private mutating func take<Value: Decodable>(matching json: [UInt8], as type: Value.Type) -> [UInt8]? {
        guard let value = try? RecordedInput.decode(type, from: json, addingFieldsOf: nil) else { return nil }
        let id = ObjectIdentifier(type)
        if candidatesByType[id] == nil { candidatesByType[id] = decode(as: type, addingFieldsOf: json) }
        let hash: Int? = Self.hash(of: value)
        let index: Int? = candidatesByType[id]?[hash]?.lastIndex { ValueEquality.areEqual($0.value, value) }
        guard let index else { return nil }
        return candidatesByType[id]?[hash]?.remove(at: index).json
    }

    private func decode<Value: Decodable>(as type: Value.Type, addingFieldsOf computed: [UInt8]) -> Candidates
    {
        var candidates: Candidates = [:]
        for json in recorded.reversed() {
            // An item that is a tuple can have values of several types.
            guard let value = try? RecordedInput.decode(type, from: json, addingFieldsOf: computed) else {
                continue
            }
            candidates[Self.hash(of: value), default: []].append((json, value))
        }
        return candidates
    }

    private static func hash(of value: Any) -> Int? { (value as? any Hashable)?.hashValue }
}
