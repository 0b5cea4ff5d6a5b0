/// Verifies the calls that the mock services recorded. Calls with the same idempotency key count as one
/// effect, and calls with different keys as separate effects.
package struct EffectModel: Sendable {
    /// One call, as recorded by `mock-services`.
    package struct Call: Hashable, Sendable, Decodable {
        package var path: String
        package var idempotencyKey: String?
        package var status: Int = 200
    }

    private var keys: [String: Set<String>] = [:]

    package init(_ calls: [Call]) {
        for (index, call) in calls.enumerated() where call.status == 200 {
            // A call without a key cannot be recognized as a retry, so it counts separately.
            keys[call.path, default: []].insert(call.idempotencyKey ?? "without a key \(index)")
        }
    }

    /// Checks that the effect occurred exactly once if `happens` is true, and never otherwise.
    package mutating func judge(_ path: String, happens: Bool, _ verdict: inout LoadFindings) {
        let found = keys[path]?.count ?? 0
        let expected = happens ? 1 : 0
        if found < expected {
            verdict.recordLost("effect \(path): expected one call to the mock services, found none")
        }
        if found > expected {
            verdict.recordDuplicate(
                "effect \(path): expected \(expected) calls to the mock services, found \(found)")
        }
    }
}
