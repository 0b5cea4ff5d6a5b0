/// Decodes the recorded input of an operation with a type that may have gained fields since (W160).
enum RecordedInput {
    /// Takes each required field that `recorded` lacks from `computed`, the input that the code now passes.
    static func decode<Input: Decodable>(
        _ type: Input.Type, from recorded: [UInt8], addingFieldsOf computed: [UInt8]?
    ) throws -> Input {
        do {
            return try PayloadCoding.decodeWithPaths(type, from: recorded)
        } catch DecodingError.keyNotFound(let key, let context) {
            guard let computed, let extended = adding(key.stringValue, of: computed, to: recorded) else {
                throw DecodingError.keyNotFound(key, context)
            }
            return try decode(type, from: extended, addingFieldsOf: computed)
        }
    }

    /// Copies a member to the corresponding objects that lack it, or returns nil if there are none. An object
    /// that has also lost a member is skipped, because a rename could hide a changed value.
    private static func adding(_ name: String, of computed: [UInt8], to recorded: [UInt8]) -> [UInt8]? {
        guard var old = JSONContainer(recorded), let new = JSONContainer(computed) else { return nil }
        let members = Dictionary(zip(keys(of: new), new.values)) { first, _ in first }
        let oldKeys: [String] = keys(of: old)
        var isExtended: Bool = false
        for (index, key) in oldKeys.enumerated() {
            guard let counterpart = members[key],
                let value = adding(name, of: counterpart, to: old.values[index])
            else { continue }
            old.values[index] = value
            isExtended = true
        }
        if !old.isArray, old[name] == nil, let value = new[name], oldKeys.allSatisfy(members.keys.contains) {
            old[name] = value
            isExtended = true
        }
        return isExtended ? old.json : nil
    }

    private static func keys(of container: JSONContainer) -> [String] {
        container.names ?? container.values.indices.map { String($0) }
    }
}
