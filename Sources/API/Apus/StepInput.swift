import ApusProtocol
import Synchronization

/// The type-erased input of a local step. It is a class to keep `StepRequest` small.
package final class StepInput: Sendable {
    private let encoding: Result<[UInt8], Unretryable>
    private let type: Any.Type
    /// The recorded input, if it replaces a computed one with another encoding.
    private let accepted: Mutex<[UInt8]?> = Mutex(nil)

    init<Input: Codable & Sendable>(_ input: Input) {
        type = Input.self
        do {
            encoding = .success(try Self.encode(input))
        } catch {
            encoding = .failure(error as? Unretryable ?? Unretryable("the input cannot be stored: \(error)"))
        }
    }

    /// The JSON to record, or nil if the input cannot be stored. The step then fails without its effect.
    package var json: [UInt8]? { try? encoding.get() }

    package var typedJSON: TypedJSON? { json.map { TypedJSON($0, as: type) } }

    /// Encodes the input of a local or remote step, and enforces its size limit.
    static func encode(_ input: some Encodable) throws -> [UInt8] {
        let json: [UInt8] = try PayloadCoding.encode(input)
        guard json.count <= JobRequest.inputBytesMax else {
            let error: ActorError = .tooLarge("the input", limit: JobRequest.inputBytesMax)
            throw Unretryable(error.message + "; pass large data as a blob")
        }
        return json
    }

    package func accept(_ recorded: [UInt8]) { accepted.withLock { $0 = recorded } }

    /// Returns a step's body, which calls `effect` with the input and the current attempt.
    func passing<Input: Codable & Sendable, Value: Sendable>(
        to effect: @escaping @Sendable (Input, StepAttempt) async throws -> Value
    ) -> @Sendable () async throws -> Value {
        { try await effect(self.value(as: Input.self), .requiredCurrent) }
    }

    /// Decodes the input for an attempt, which therefore cannot depend on a property that is not recorded.
    private func value<Input: Decodable>(as type: Input.Type) throws -> Input {
        let json: [UInt8] = try encoding.get()
        do {
            let recorded: [UInt8] = accepted.withLock { $0 } ?? json
            return try RecordedInput.decode(type, from: recorded, addingFieldsOf: json)
        } catch {
            throw Unretryable("the input cannot be decoded as \(type): \(PayloadCoding.explain(error))")
        }
    }

    /// Whether the current type decodes `recorded` as this input. Throws if it cannot decode `recorded`.
    package func matches(_ recorded: [UInt8]) throws -> Bool {
        if json == recorded { return true }
        guard try typedJSON?.matches(recorded) == true else { return false }
        // An `==` can ignore a property, so all attempts must still receive the recorded value.
        accept(recorded)
        return true
    }
}
