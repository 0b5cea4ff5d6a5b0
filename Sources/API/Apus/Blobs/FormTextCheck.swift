import Synchronization

/// Rejects a request whose handler has read garbled text, because `FormPart.text` cannot throw.
final class FormTextCheck: Sendable {
    /// Refers to a check without affecting the equality of form parts.
    struct Reference: Hashable, Sendable {
        var value: FormTextCheck?

        static func == (left: Self, right: Self) -> Bool { true }
        func hash(into hasher: inout Hasher) {}
    }

    private let failure: Mutex<(any Error)?> = Mutex(nil)

    /// Runs a handler, and replaces its outcome if it has read garbled text.
    func run<Output>(_ handler: () async throws -> Output) async throws -> Output {
        let output: Output
        do {
            output = try await handler()
        } catch {
            try requireValidText()
            throw error
        }
        try requireValidText()
        return output
    }

    func noteRead(of part: FormPart) {
        do {
            _ = try part.validatedText()
        } catch {
            failure.withLock { $0 = $0 ?? error }
        }
    }

    func requireValidText() throws {
        if let error = failure.withLock({ $0 }) { throw error }
    }
}
