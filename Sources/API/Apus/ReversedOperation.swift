/// The recorded data of the operation that a rollback reverses.
///
/// A rollback can read the values of its operation instead of capturing them:
///
/// ```swift
/// try await workflow.call("debit", \Bank.wallet, owner) {
///     $0.debit(price + fee)
/// } rollback: { turn, _ in
///     let cents = try ReversedOperation.current.input(as: Int.self)
///     turn.call(\Bank.wallet, owner) { $0.credit(cents) }
/// }
/// ```
public struct ReversedOperation: Sendable {
    @TaskLocal private static var active: ReversedOperation?

    /// The operation that the running `rollback:` or `rollbackCommit:` closure reverses.
    /// - Throws: ``Unretryable`` outside of these closures.
    public static var current: ReversedOperation {
        get throws {
            guard let active else { throw Unretryable("ReversedOperation is available only in a rollback") }
            return active
        }
    }

    /// The operation's path in its run.
    public let path: String
    /// The idempotency key of a step's attempts, or `nil` if the operation is not a step.
    public let idempotencyKey: String?
    private let recordedInput: [UInt8]?
    private let computedInput: @Sendable () throws -> [UInt8]?

    package init(
        path: String, idempotencyKey: String?, recordedInput: [UInt8]?,
        computedInput: @escaping @Sendable () throws -> [UInt8]?
    ) {
        self.path = path
        self.idempotencyKey = idempotencyKey
        self.recordedInput = recordedInput
        self.computedInput = computedInput
    }

    /// Returns the `input:` of a step, the argument of a call, or the body of a sent message.
    ///
    /// If the operation ran before Apus recorded that value, returns the value that the code now computes.
    /// - Throws: ``Unretryable`` if the operation has no input, if `type` cannot decode it, or if it is not
    ///   recorded and is known to have changed.
    public func input<Input: Decodable>(as type: Input.Type = Input.self) throws -> Input {
        let computed: [UInt8]? = recordedInput == nil ? try computedInput() : try? computedInput()
        guard let json = recordedInput ?? computed else { throw Unretryable("\"\(path)\" has no input") }
        do {
            return try RecordedInput.decode(type, from: json, addingFieldsOf: computed)
        } catch {
            throw Unretryable(
                "the input of \"\(path)\" cannot be decoded as \(type): \(PayloadCoding.explain(error))")
        }
    }

    package func duringTurn<Value>(_ body: () throws -> Value) rethrows -> Value {
        try Self.$active.withValue(self, operation: body)
    }

    package func duringEffect(_ body: @Sendable () async throws -> Void) async throws {
        try await Self.$active.withValue(self) { try await body() }
    }
}
