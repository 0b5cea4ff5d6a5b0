import ApusProtocol

/// The type-erased input of a local step. It is a class to keep `StepRequest` small.
package final class StepInput: Sendable {
    private let encoding: Result<[UInt8], Unretryable>
    private let canonicalize: @Sendable ([UInt8]) throws -> [UInt8]

    init<Input: Codable & Sendable>(_ input: Input) {
        canonicalize = { try Self.canonical($0, as: Input.self) }
        do {
            encoding = .success(try Self.encode(input))
        } catch {
            encoding = .failure(error as? Unretryable ?? Unretryable("the input cannot be stored: \(error)"))
        }
    }

    /// The JSON to record, or nil if the input cannot be stored. The step then fails without its effect.
    package var json: [UInt8]? { try? encoding.get() }

    /// Encodes the input of a local or remote step, and enforces its size limit.
    static func encode(_ input: some Encodable) throws -> [UInt8] {
        let json: [UInt8] = try PayloadCoding.encode(input)
        guard json.count <= JobRequest.inputBytesMax else {
            let error: ActorError = .tooLarge("the input", limit: JobRequest.inputBytesMax)
            throw Unretryable(error.message + "; pass large data as a blob")
        }
        return json
    }

    /// Decodes the input for an attempt, which therefore cannot depend on a property that is not recorded.
    func value<Input: Decodable>(as type: Input.Type) throws -> Input {
        let json: [UInt8] = try encoding.get()
        do {
            return try PayloadCoding.decode(type, from: json)
        } catch {
            throw Unretryable("the input cannot be decoded as \(type): \(PayloadCoding.explain(error))")
        }
    }

    /// Whether the current type decodes `recorded` as this input. Throws if it cannot decode `recorded`.
    package func matches(_ recorded: [UInt8]) throws -> Bool {
        guard let json else { return false }
        if json == recorded { return true }
        return try canonicalize(recorded) == canonicalize(json)
    }

    /// Encodes a stored value again with the current type, and sorts its sets and dictionaries.
    private static func canonical<Input: Codable>(_ stored: [UInt8], as type: Input.Type) throws -> [UInt8] {
        let json: [UInt8] = try PayloadCoding.encode(PayloadCoding.decodeWithPaths(type, from: stored))
        guard json.contains(UInt8(ascii: "[")) else { return json }
        let tree: ValueTree? = try? ValueTree(encoded: json, by: type)
        return tree?.content ?? json
    }
}
